import assert from 'node:assert/strict';
import type { Digest } from '../../../../src/cluster/membership/machine/messages.ts';
import { Bench, life } from './bench.ts';

const names = Array.from({ length: 20 }, (_, index) => `member-${index}`);
const larger = { count: 900, hash: 1 };

describe('anti-entropy', () => {
  it('requests the rest when the end marker of a response arrives before its records', () => {
    const bench = settled();
    bench.receive('member-1', [ack(larger)]);
    assert.equal(bench.partsOf('sync').length, 1);
    bench.clear();
    bench.receive('member-1', [{ kind: 'sync-end', ...larger, truncated: true }]);
    bench.receive('member-1', [record('late')]);
    bench.run(100);
    assert.equal(bench.partsOf('sync').length, 1);
  });

  it('requests the rest when a member addressed by host name responds from an IP address', () => {
    const bench = Bench.up(names);
    while (bench.partsOf('sync').length === 0 && bench.nowMs < 2000) bench.run(10);
    const name = bench.partsOf('sync').at(-1)?.to.replace(':1', '');
    assert.ok(name !== undefined);
    bench.clear();
    const answer = bench.packet(name, [record('late'), { kind: 'sync-end', count: 23, hash: 1, truncated: true }]);
    bench.machine.receive(bench.now, '192.0.2.1:1', answer, bench.out);
    assert.equal(bench.partsOf('sync').length, 1);
  });

  it('is not stalled by end markers that overtake their records', () => {
    const bench = settled();
    const asked = talk(bench, 20_000, () => larger, { update: true });
    assert.ok(asked >= 19, `${asked} pulls in 20 s`);
  });

  it('pulls about once a second while it is far behind, even without results', () => {
    const bench = settled();
    const asked = talk(bench, 20_000, () => larger, { update: false });
    assert.ok(asked >= 15 && asked <= 40, `${asked} pulls in 20 s`);
  });

  it('backs off when the difference is small and no updates arrive', () => {
    const bench = settled();
    const asked = talk(bench, 60_000, () => ({ count: bench.machine.view.liveCount, hash: 1 }), { update: false });
    assert.ok(asked >= 6 && asked <= 12, `${asked} pulls in a minute`);
  });

  it('backs off when it is behind because its table is full', () => {
    const bench = settled({ membersMax: 21 });
    const asked = talk(bench, 60_000, () => larger, { update: false });
    assert.ok(asked >= 6 && asked <= 12, `${asked} pulls in a minute`);
  });

  it('responds with the records that members announced, and sends a newer suspicion separately', () => {
    const bench = settled();
    const doubt = {
      kind: 'suspect',
      name: 'member-3',
      epoch: 100,
      incarnation: 2,
      from: 'member-2',
      refused: false,
    } as const;
    bench.receive('member-2', [doubt]);
    bench.clear();
    bench.receive('member-1', [
      { kind: 'sync', bits: 0, leaves: [1] },
      { kind: 'pad', bytes: 1200 },
    ]);
    const answer = bench.sent.filter(({ to }) => to === 'member-1:1').flatMap(({ parts }) => parts);
    const told = answer.flatMap((part) => (part.kind === 'record' && part.life.name === 'member-3' ? [part] : []));
    // The member never said in incarnation 2 what it is known to have said in 0.
    assert.deepEqual(
      told.map(({ incarnation }) => incarnation),
      [0],
    );
    assert.ok(answer.some((part) => part.kind === 'suspect' && part.name === 'member-3' && part.incarnation === 2));
    const other = Bench.up(names);
    other.receive(
      'member-1',
      answer.filter(({ kind }) => kind === 'record' || kind === 'suspect'),
    );
    assert.equal(other.machine.view.findMember('member-3')?.status, 'suspect');
  });

  it('resets its backoff once a table matches', () => {
    const bench = settled();
    talk(bench, 30_000, () => ({ count: bench.machine.view.liveCount, hash: 1 }), { update: false });
    bench.receive('member-1', [ack(ownDigest(bench))]);
    bench.run(250);
    bench.clear();
    bench.receive('member-2', [ack({ count: bench.machine.view.liveCount, hash: 2 })]);
    assert.equal(bench.partsOf('sync').length, 1);
  });
});

/** A node whose first, eager questions are over. */
function settled(options: Parameters<typeof Bench.up>[1] = {}): Bench {
  const bench = Bench.up(names, options);
  talk(bench, 5000, () => ownDigest(bench), { update: false });
  bench.clear();
  return bench;
}

/**
 * Lets members answer pings with a digest, and pulls with an end that overtakes the update about one member. Returns how many pulls there
 * were.
 */
function talk(
  bench: Bench,
  durationMs: number,
  digest: () => Digest,
  { update }: { readonly update: boolean },
): number {
  let asked = 0;
  bench.run(durationMs, () => {
    for (let rest = bench.sent.splice(0); rest.length > 0; rest = bench.sent.splice(0)) {
      for (const { to, parts } of rest) {
        const name = to.slice(0, -2);
        for (const part of parts) {
          if (part.kind === 'ping') bench.receive(name, [{ ...ack(digest()), seq: part.seq }]);
          if (part.kind !== 'sync') continue;
          asked += 1;
          bench.receive(name, [{ kind: 'sync-end', ...digest(), truncated: false }]);
          if (update) bench.receive(name, [record(`late-${asked}`)]);
        }
      }
    }
  });
  return asked;
}

function ack({ count, hash }: Digest): { kind: 'ack'; seq: number; count: number; hash: number; lagMs: 0; tables: [] } {
  return { kind: 'ack', seq: 999_999, count, hash, lagMs: 0, tables: [] };
}

function record(name: string): { kind: 'record'; life: ReturnType<typeof life>; incarnation: number } {
  return { kind: 'record', life: life(name), incarnation: 0 };
}

function ownDigest({ machine }: Bench): Digest {
  return { count: machine.view.liveCount, hash: machine.view.tableHash };
}
