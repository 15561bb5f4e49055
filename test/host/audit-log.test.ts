import assert from 'node:assert/strict';
import { textToBytes } from '../../src/base/text.ts';
import { auditOf } from '../../src/host/node-audit.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { allRights, TenantSite } from '../cluster/access/tenant-site.ts';

describe('the audit log of a node with a data directory', () => {
  let cluster: SimCluster;
  const start = (): Promise<unknown> => cluster.settle(cluster.start('a', { data: 'data' }));
  const record = (subject: string, kind: 'administration' | 'other'): void =>
    auditOf(cluster.node('a')).record(
      { user: 'anna', from: '192.0.2.1', action: 'put', subject, result: 'done' },
      kind,
    );
  const read = () => auditOf(cluster.node('a')).read('', 5000);
  const subjects = (): string[] => read().map(({ subject }) => subject);
  const table = () => cluster.node('a').parts.storage?.state.table('audit-1') ?? assert.fail('no storage');
  const restart = async (): Promise<void> => {
    await cluster.settle(cluster.stop('a'));
    await start();
  };

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a']);
    await start();
  });

  it('has the same entries after a restart, including those recorded during shutdown', async () => {
    record('one', 'administration');
    record('two', 'other');
    const before = read();
    const stopped = cluster.stop('a');
    record('while it stops', 'other');
    await cluster.settle(stopped);
    await start();
    assert.deepEqual(subjects().toSorted(), ['one', 'two', 'while it stops']);
    assert.deepEqual(
      read().filter(({ subject }) => subject.length === 3),
      before,
    );
  });

  it('keeps the newest 1,000 of each kind over restarts, and no more on the disk', async () => {
    record('change', 'administration');
    await cluster.pass(10);
    for (let index = 0; index < 2400; index += 1) {
      record(String(index), 'other');
      if (index % 700 === 0) await restart();
    }
    await restart();
    assert.deepEqual(subjects(), [...Array.from({ length: 1000 }, (_, index) => String(2399 - index)), 'change']);
    assert.equal(table().size, 1001);
  });

  it('persists a change promptly and other entries within a second, so that they survive a kill', async () => {
    record('login', 'other');
    await cluster.pass(1200);
    record('change', 'administration');
    await cluster.pass(200);
    cluster.kill('a', 'reset');
    await start();
    assert.deepEqual(subjects(), ['change', 'login']);
  });

  it('recovers from power failures in the middle of its writes', async () => {
    for (let round = 0; round < 8; round += 1) {
      record(`safe ${round}`, 'administration');
      await cluster.settle(cluster.node('a').parts.storage?.state.stored() ?? assert.fail('no storage'));
      record('x'.repeat(300), 'administration');
      await cluster.pass(round * 10);
      cluster.failPower('a');
      await start();
    }
    const safe = subjects().filter((subject) => subject !== 'x'.repeat(300));
    assert.deepEqual(
      safe,
      [7, 6, 5, 4, 3, 2, 1, 0].map((round) => `safe ${round}`),
    );
  });

  it('skips a stored entry that it cannot read', async () => {
    for (const subject of ['one', 'two']) record(subject, 'administration');
    table().put('administration/1', textToBytes('{"sequence":1,"at'));
    await restart();
    record('three', 'administration');
    assert.deepEqual(subjects(), ['three', 'one']);
  });
});

describe('the audit log and a large commit of a tenant', () => {
  it('names each resource with the real revision, which the tenant does not see', async () => {
    const site = await TenantSite.start();
    const names = Array.from({ length: 60 }, (_, index) => `a-role-with-a-long-name-${index}`);
    const roles = names.map((name) => `{ kind: role, name: ${name}, view: [devices] }`);
    const reply = await site.apply('admin@acme', ...roles, `{ kind: account, name: second, ${allRights} }`);
    assert.equal(JSON.parse(reply.text).revision, 0);
    const { revision } = await site.plant.commit('{ kind: tenant, name: acme }');
    const subjects = auditOf(site.node)
      .read('resources/apply', 9)
      .map(({ subject }) => subject);
    assert.ok(revision > 0 && subjects.length > 1);
    for (const subject of subjects) assert.ok(subject.startsWith(`revision ${revision}: created `), subject);
    const named = subjects.flatMap((subject) => subject.match(/a-role-with-a-long-name-\d+|second/g) ?? []);
    assert.deepEqual(named.toSorted(), [...names, 'second'].toSorted());

    await site.relay('admin@acme', 'resources/delete', ['account/second']);
    const [deleted] = auditOf(site.node).read('resources/delete', 1);
    assert.ok(Number(/^revision (\d+): deleted account\/.*second/.exec(deleted?.subject ?? '')?.[1]) > revision);
  });
});

describe('the audit log and the controls of a job', () => {
  it('keeps a cancel, a retry and the first page of a bulk action among the changes of administrators', async () => {
    const site = await TenantSite.start();
    const run = { name: 'mail', id: 'x' };
    for (const action of ['start', 'cancel', 'retry']) await site.read('root', `jobs/${action}`, run);
    for (const after of ['', '0:1:1:x']) {
      await site.ask('root', 'jobs/cancel-all', { name: 'mail', state: 'waiting', after });
      await site.relay('root', 'jobs/removeAll', { name: 'mail', state: 'done', after });
    }
    const audit = auditOf(site.node);
    const change = { user: 'shop', from: '192.0.2.1', action: 'publish', subject: '/a', result: 'done' };
    assert.equal(audit.read('jobs/', 10).length, 7);
    for (let index = 0; index < 1000; index += 1) audit.record(change, 'other');
    const actions = audit.read('jobs/', 10).map(({ action }) => action);
    assert.deepEqual(actions.toSorted(), ['jobs/cancel', 'jobs/cancel-all', 'jobs/remove-all', 'jobs/retry']);
  });
});
