import assert from 'node:assert/strict';
import { findAction, findSubject } from '../../src/host/operations/audit-rule.ts';
import { defineOperation, type Operation } from '../../src/host/operations/operation.ts';
import { eachPage, takeRows } from '../../src/host/operations/paging.ts';
import { contractOf, defineWire } from '../../src/host/operations/wire.ts';
import { call } from '../../src/index.ts';
import { loadOperations } from '../../src/node/all-operations.ts';

describe('a declared operation', () => {
  const service = { name: 'scalebus.lamps', version: '1.0.0' } as const;
  const wire = defineWire(service, 'off', call());

  it('adds its method to the contract of its service, and to no other', () => {
    const other = defineWire({ name: 'scalebus.doors', version: '1.0.0' }, 'open', call());
    const entries = [
      defineOperation({ right: 'every-login', summary: '', wire }),
      defineOperation({ right: 'every-login', summary: '', wire: other }),
    ];
    assert.deepEqual(Object.keys(contractOf(service, entries).methods), ['off']);
  });

  it('is audited if it is a POST, unless it is declared as a dry run', () => {
    const post = { summary: '', right: 'every-login', wire, http: 'POST /api/lamps/off' } as const;
    assert.deepEqual(defineOperation(post).audit, { action: 'lamps/off', subject: [] });
    assert.equal(defineOperation({ ...post, audit: false }).audit, undefined);
    assert.equal(defineOperation({ ...post, http: 'GET /api/lamps' }).audit, undefined);
  });

  it('shows the audit log only the inputs that it names', () => {
    const rule = { action: 'lamps/{room}', subject: ['lamp', 'more', ['on', 'on', 'off']] } as const;
    const input = { room: 'hall', lamp: 'l1', on: false, password: 'hidden' };
    assert.deepEqual([findAction(rule, input), findSubject(rule, input, undefined)], ['lamps/hall', 'l1 off']);
    assert.equal(findSubject({ ...rule, isBare: true }, ['l1', { text: 'hidden' }], undefined), 'l1');
    assert.equal(findSubject({ action: 'backup', subject: ['at'] }, 'an id', undefined, 'n1'), 'n1');
  });

  it('shows the audit log the files of a commit that was refused', () => {
    const rule = { action: 'resources/apply', subject: [], isCommit: true } as const;
    assert.equal(
      findSubject(rule, [{ file: 'a.yaml', text: 'hidden' }, { file: 'b.yaml' }], undefined),
      'a.yaml b.yaml',
    );
    assert.equal(findSubject(rule, { text: 'hidden' }, undefined), 'resources');
  });

  it('shows the audit log no string that was passed instead of an object', () => {
    const rule = { action: 'lamps/put', subject: ['lamp'] } as const;
    for (const input of ['{"lamp":"l1","password":"hidden"', ['hidden']]) {
      assert.equal(findSubject(rule, input, undefined), '');
    }
  });
});

describe('the operations of all features', function all() {
  this.timeout(60_000);
  let operations: readonly Operation[];
  before(async () => {
    operations = (await loadOperations()).filter((entry) => entry.kind === 'operation');
  });

  it('have unique routes', () => {
    const addresses = operations.flatMap(({ http }) => http ?? []);
    assert.ok(addresses.length > 60);
    assert.equal(new Set(addresses).size, addresses.length);
  });

  it('need more than the view permission for a POST', () => {
    const weak = operations.filter(({ http, right }) => http?.startsWith('POST') === true && right?.[0] === 'view');
    assert.deepEqual(weak, []);
  });

  it('expose audited changes as methods, so that they are also recorded for guests', () => {
    const changes = operations.filter(({ right, audit }) => right !== undefined && audit !== undefined);
    assert.deepEqual(
      changes.filter(({ wire }) => wire === undefined).map(({ http }) => http),
      // The command line reports the first two itself, and applies rules as resources. A guest holds a lock in a session of its own, and borrows none.
      ['put', 'delete', 'lock', 'unlock'].map((name) => `POST /api/registry/${name}`).concat('POST /api/rules/apply'),
    );
  });
});

describe('paging', () => {
  it('takes at most the requested number of rows, and reports whether there are more', async () => {
    assert.deepEqual(await takeRows([1, 2, 3], 2), { rows: [1, 2], hasMore: true });
    assert.deepEqual(await takeRows([1, 2], 2), { rows: [1, 2], hasMore: false });
    assert.equal((await takeRows(Array.from({ length: 600 }), 9999)).rows.length, 500);
  });

  it('requests each page with the cursor of the previous one', async () => {
    const nexts: Record<string, string> = { '': 'a', a: 'b' };
    const asked: string[] = [];
    for await (const { after } of eachPage(async (given) => ({ after: given, next: nexts[given] }))) asked.push(after);
    assert.deepEqual(asked, ['', 'a', 'b']);
  });
});
