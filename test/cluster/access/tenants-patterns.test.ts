import assert from 'node:assert/strict';
import { permissionsToGrants } from '../../../src/cluster/access/account-grants.ts';
import { noPermissions } from '../../../src/cluster/access/account-access.ts';
import { PlainPattern } from '../../../src/base/topic.ts';
import { findHint } from '../../../src/features/rules/check/rule-hints.ts';
import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { RemovedDevices } from '../../../src/features/rules/state/removed-devices.ts';
import { TopicFilter } from '../../../src/state/streams/topic-filter.ts';
import { TenantSite } from './tenant-site.ts';

/** Each stands for 256 patterns. */
function wide(length: number, root = '/w'): string[] {
  return Array.from({ length }, (_, at) => `${root}${at}/a,b,c,d/a,b,c,d/a,b,c,d/a,b,c,d/*${'/level'.repeat(20)}`);
}

const topic = `/w0/a/b/c/d/x${'/level'.repeat(20)}`;

/** How often `work` reads the segments of an expanded pattern. */
function countSplits(work: () => void): number {
  const usual = Object.getOwnPropertyDescriptor(PlainPattern.prototype, 'segments') ?? {};
  let count = 0;
  Object.defineProperty(PlainPattern.prototype, 'segments', {
    get(this: PlainPattern): unknown {
      count += 1;
      return usual.get?.call(this);
    },
  });
  try {
    work();
  } finally {
    Object.defineProperty(PlainPattern.prototype, 'segments', usual);
  }
  return count;
}

describe('patterns with many alternatives', () => {
  it('are not expanded for permissions, stream readers and hints', () => {
    const splits = countSplits(() => {
      const grants = permissionsToGrants({ ...noPermissions, subscribe: [...wide(2), '/mqtt/a,b/c,d/**'] }, () => ({}));
      assert.deepEqual([grants.subscribe?.(topic), grants.subscribe?.(topic.replace('a', 'e'))], [true, false]);
      const isGranted = (group: string | undefined) => (filter: string) =>
        grants['mqtt-subscribe']?.({ filter, group });
      const filters = ['b/d/#', 'b/d', '+/d', '#', 'b', 'b/e'];
      assert.deepEqual(filters.map(isGranted(undefined)), [true, true, true, true, false, false]);
      assert.deepEqual(filters.map(isGranted('shared')), [true, true, false, false, false, false]);
      assert.ok(new TopicFilter(wide(2)).matches(topic, 1));
      assert.match(findHint(wide(2), {}, [`${topic}/more`]) ?? '', /which is longer/);
    });
    assert.equal(splits, 0);
  });

  it('are not compared one by one for each step of a rule', () => {
    const text = `name: r\nfrom: ${JSON.stringify(wide(1))}\nsteps:\n${'  - to: /out\n'.repeat(5)}`;
    const splits = countSplits(() => {
      const result = compileRules([{ file: 'r', text }], { wallMs: () => 0 });
      assert.ok(result.kind === 'rules' && result.rules[0] !== undefined);
      assert.deepEqual(new RemovedDevices(result.rules[0]).topics, []);
    });
    assert.equal(splits, 0);
  });
});

/** Each stands for 256 long patterns of only three segments. */
function flat(length: number, root = '/w'): string[] {
  const choice = 'a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p';
  return Array.from({ length }, (_, at) => `${root}${at}${'x'.repeat(700)}/${choice}/${choice}`);
}

describe('the patterns of a tenant @slow', () => {
  let site: TenantSite;
  before(async () => {
    site = await TenantSite.start({}, [], { liveBytes: 0, limitBytes: 128 * 1024 * 1024 });
  });

  const rule = (name: string, rest: object): string => JSON.stringify({ kind: 'rule', name, to: '/out', ...rest });
  const stream = (name: string, topics: readonly string[]): string => JSON.stringify({ kind: 'stream', name, topics });

  it('are limited to 1,000 per document, including alternatives', async () => {
    const joins = Object.fromEntries(flat(4).map((one, at) => [`j${at}`, { latest: one }]));
    for (const text of [rule('r', { from: flat(4) }), stream('s', flat(4))]) {
      assert.match((await site.apply('admin@acme', text)).text, /at most 1000 patterns.*1024/);
    }
    assert.equal((await site.apply('admin@acme', rule('r', { from: '/in', with: joins }))).status, 400);
    await site.read('root', 'resources/diff', {
      text: `${rule('r', { from: flat(4) })}\n---\n${stream('s', flat(4))}`,
    });
  });

  it('are limited to 1,000 per request', async () => {
    const query = flat(4).map((one) => `topic=${one}`);
    assert.equal((await site.ask('admin@acme', `live?${query.join('&')}`)).status, 413);
    const defined = await site.ask('root', 'streams/s/define', { definition: { topics: flat(4) } });
    assert.equal(defined.status, 413);
  });

  it('count toward the heap quota of its rules and of its streams', async () => {
    const documents = {
      'of the heap': (at: number) => rule(`r${at}`, { from: flat(3, `/r${at}x`) }),
      'patterns of the streams': (at: number) => stream(`s${at}`, flat(3, `/s${at}x`)),
    };
    for (const [why, make] of Object.entries(documents)) {
      const replies = [];
      for (let at = 0; at < 4; at += 1) replies.push(await site.apply('admin@acme', make(at)));
      assert.equal(replies[0]?.status, 200);
      assert.match(replies[3]?.text ?? '', new RegExp(why));
      await site.read('admin@zeta', 'resources/diff', { text: make(0) });
    }
  });

  it('count toward the heap quota while it subscribes to them', async () => {
    const address = `live?${flat(3)
      .map((one) => `topic=${one}`)
      .join('&')}`;
    const followAll = async (): Promise<void> => {
      for (let at = 0; at < 8; at += 1) await site.follow('admin@zeta', address);
    };
    await assert.rejects(followAll());
    assert.equal((await site.ask('admin@zeta', address)).status, 429);
  });
});
