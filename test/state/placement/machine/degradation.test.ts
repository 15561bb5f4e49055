import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { chooseAvoided, type CpuComparison, Degradation } from '../../../../src/state/placement/machine/degradation.ts';

describe('the self-assessment of a node', () => {
  let own: Degradation;
  let now = 0;
  let slowSyncs = 0;
  let peersMs: readonly number[];

  function pass(ms: number, silencesMs: readonly number[] = [0, 0]): Degradation['cause'] {
    for (const end = now + ms; now < end;) {
      own.update({ slowSyncs, syncMs: 300, listPeerSyncsMs: () => peersMs, silencesMs }, toMonotonicMs((now += 250)));
    }
    return own.cause;
  }

  function measureRecovery(): number {
    slowSyncs += 1;
    assert.equal(pass(250), 'slow-disk');
    const since = now;
    while (own.cause !== undefined) pass(250);
    return now - since;
  }

  beforeEach(() => {
    own = new Degradation();
    slowSyncs = 0;
    peersMs = [0, 0];
    pass(5000);
  });

  it('takes twice as long to recover after each relapse, up to ten minutes, and resets after a healthy period', () => {
    const times = Array.from({ length: 8 }, () => measureRecovery() / 1000);
    assert.deepEqual(times, [10, 20, 40, 80, 160, 320, 600, 600]);
    pass(600_000);
    assert.equal(measureRecovery(), 10_000);
  });

  it('considers its disk slow only if the disks of most peers are three times as fast', () => {
    for (const [peers, cause] of [
      [[0, 101], undefined],
      [[0, 0, 200, 200], undefined],
      [[0, 100, 100, 900], 'slow-disk'],
    ] as const) {
      peersMs = peers;
      slowSyncs += 1;
      assert.equal(pass(250), cause);
    }
  });

  it('blames its own network only if two or more peers are silent, and no peer is reachable', () => {
    assert.equal(pass(1000, [5000]), undefined);
    assert.equal(pass(1000, [5000, 5000, 100]), undefined);
    assert.equal(pass(1000, [5000, 5000]), 'cut-off');
  });

  it('stays cut off when its links have closed', () => {
    pass(1000, [5000, 5000]);
    assert.equal(pass(60_000, []), 'cut-off');
    assert.equal(pass(10_000), undefined);
  });

  function waitForProcessor(waitingShare: number, comparison: CpuComparison): Degradation['cause'] {
    for (let count = 0; count < 4; count += 1) own.noteCpu({ waitingShare, durationMs: 500 }, comparison);
    return pass(250);
  }

  it('compares a CPU limit that it shares with other processes, and not its own part of it', () => {
    assert.equal(waitForProcessor(0.9, { reachedLimitCores: 0.5, peerShares: [0.5, 0.5] }), undefined);
    assert.equal(waitForProcessor(0.9, { reachedLimitCores: 0, peerShares: [0.5, 0.5] }), 'starved');
  });

  it('is starved under a shared limit that its peers do not have', () => {
    assert.equal(waitForProcessor(0.95, { reachedLimitCores: 0.5, peerShares: [0, 0] }), 'starved');
  });

  it('needs a peer to become degraded by starvation, but not to remain so', () => {
    const alone = { reachedLimitCores: 0, peerShares: [] };
    assert.equal(waitForProcessor(0.99, alone), undefined);
    assert.equal(waitForProcessor(0.99, { ...alone, peerShares: [0] }), 'starved');
    waitForProcessor(0.99, alone);
    assert.equal(pass(20_000), 'starved');
  });

  it('does not mistake its own pause for the silence of its peers', () => {
    now += 5000;
    assert.equal(pass(500, [5000, 5000]), undefined);
  });
});

describe('the degraded nodes that others do not wait for', () => {
  const places = [(name: string) => name[0], (name: string) => name.split(' in ')[1]];

  it('are a minority', () => {
    assert.deepEqual(chooseAvoided(['a', 'b', 'c'], ['c', 'x'], places), ['c']);
    assert.deepEqual(chooseAvoided(['a', 'b', 'c', 'd'], ['c', 'd'], places), []);
  });

  it('are not the only ones on a second machine, or in a second zone', () => {
    assert.deepEqual(chooseAvoided(['a in x', 'b in x', 'c in y'], ['c in y'], places), []);
    assert.deepEqual(chooseAvoided(['a1', 'a2', 'b'], ['b'], places), []);
    assert.deepEqual(chooseAvoided(['a1', 'a2', 'a3'], ['a3'], places), ['a3']);
  });
});
