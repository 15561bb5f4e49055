import assert from 'node:assert/strict';
import { type LabVoter, RaftLab } from '../../../../testing/scenarios/registry/raft-lab.ts';

describe('protocol/raft', () => {
  it('elects one leader, which commits with a majority and notifies the others', () => {
    const lab = createLab(3);
    const index = lab.propose('one') ?? 0;
    assert.ok(lab.until(() => lab.voters.every(({ applied }) => applied.has(index)), 1000));
    assert.equal(lab.leaders.size, 1);
  });

  it('leads alone in a group of one', () => {
    const lab = createLab(1);
    const index = lab.propose('one') ?? 0;
    assert.ok(lab.until(() => lab.committed.has(index), 100));
  });

  it('commits nothing without a majority, and the leader steps down within two election timeouts', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    lab.cut([leader], others);
    const index = lab.propose('lost', leader) ?? 0;
    assert.ok(lab.until(() => leader.machine?.role !== 'leader', 2000));
    assert.notEqual(lab.committed.get(index)?.includes('lost'), true);
    assert.equal(lab.propose('refused', leader), undefined);
  });

  it('overwrites the uncommitted entries of an earlier leader', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    lab.cut([leader], others);
    for (let count = 0; count < 5; count += 1) lab.propose(`lost ${count}`, leader);
    assert.ok(lab.until(() => others.some(({ machine }) => machine?.isReady === true)));
    const index = lab.propose('kept', findLeader(others)) ?? 0;
    lab.run(500);
    lab.cuts.clear();
    assert.ok(lab.until(() => leader.applied.has(index)));
    assert.equal(leader.applied.get(index), lab.committed.get(index));
    assert.deepEqual(lab.faults, []);
  });

  it('does not confirm a read of a leader that was replaced', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    lab.cut([leader], others);
    lab.callMachine(leader, (machine) => machine.read(7));
    lab.run(5000);
    assert.equal(lab.confirmedReads.has(7), false);
    const next = findLeader(others);
    lab.callMachine(next, (machine) => machine.read(8));
    assert.ok(lab.until(() => lab.confirmedReads.has(8), 1000));
  });

  it('keeps its leader when a voter returns from a long partition', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    const away = others.slice(0, 1);
    lab.cut(away, [leader, ...others.slice(1)]);
    lab.run(30_000);
    const term = leader.machine?.term;
    lab.cuts.clear();
    lab.run(5000);
    assert.equal(leader.machine?.role, 'leader');
    assert.equal(leader.machine.term, term);
    assert.equal(away[0]?.machine?.leader, leader.id);
  });

  it('keeps its leader when another voter can send but not receive', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    lab.cut([leader], others.slice(0, 1), true);
    lab.run(20_000);
    assert.equal(leader.machine?.role, 'leader');
  });

  it('transfers the leadership immediately on request', () => {
    const lab = createLab(3);
    const { leader } = split(lab);
    lab.callMachine(leader, (machine) => machine.transfer(lab.simulator.now()));
    assert.ok(lab.until(() => lab.leader !== undefined && lab.leader !== leader, 500));
  });

  it('sends a snapshot to a voter that needs compacted entries', () => {
    const lab = createLab(3, { messageBytes: 1000 });
    const { leader, others } = split(lab);
    const [late] = others;
    assert.ok(late !== undefined);
    lab.crash(late);
    for (let count = 0; count < 50; count += 1) lab.propose(`text ${count}`);
    lab.run(500);
    lab.compact(leader);
    lab.run(100);
    assert.ok((leader.machine?.log.start ?? 0) > 50);
    lab.start(late);
    assert.ok(lab.until(() => late.machine?.commit === leader.machine?.commit, 5000));
    assert.ok(lab.until(() => (late.disk.snapshot?.index ?? 0) > 50, 50));
  });

  it('adds and removes one voter at a time, the leader included', () => {
    const lab = createLab(3);
    const { leader } = split(lab);
    const now = lab.simulator.now();
    const fourth = lab.add('v3');
    lab.start(fourth);
    assert.equal(
      lab.callMachine(leader, (machine) => machine.addVoter(fourth, now)),
      undefined,
    );
    assert.equal(
      lab.callMachine(leader, (machine) => machine.addVoter({ id: 'v4', address: 'v4' }, now)),
      'busy',
    );
    assert.ok(lab.until(() => leader.machine?.log.voters.length === 4, 2000));
    lab.run(100);
    assert.equal(
      lab.callMachine(leader, (machine) => machine.removeVoter(leader.id, lab.simulator.now())),
      undefined,
    );
    assert.ok(lab.until(() => lab.leader?.machine?.isReady === true && lab.leader !== leader));
    assert.equal(lab.leader?.machine?.log.voters.length, 3);
  });

  it('refuses to remove the last voter, or to add a tenth', () => {
    const lab = createLab(1);
    const { leader } = split(lab);
    const now = lab.simulator.now();
    assert.equal(
      lab.callMachine(leader, (machine) => machine.removeVoter(leader.id, now)),
      'last',
    );
    assert.equal(
      lab.callMachine(leader, (machine) => machine.removeVoter('nobody', now)),
      'unknown',
    );
    const full = createLab(9);
    assert.equal(
      lab.callMachine(split(full).leader, (machine) => machine.addVoter({ id: 'x', address: 'x' }, now)),
      'full',
    );
  });

  it('refuses proposals when too many wait for a majority', () => {
    const lab = createLab(3, { waitingBytesMax: 1000 });
    const { leader, others } = split(lab);
    lab.cut([leader], others);
    const results = Array.from({ length: 30 }, () =>
      lab.callMachine(leader, (machine) => machine.propose(new Uint8Array(100))),
    );
    assert.equal(
      results[0],
      (leader.machine?.log.last ?? 0) - results.filter((one) => one !== 'overloaded').length + 1,
    );
    assert.equal(results.at(-1), 'overloaded');
  });

  it('enforces that limit when large proposals follow many small ones', () => {
    const lab = createLab(3, { waitingBytesMax: 10_500 });
    for (let count = 0; count < 500; count += 1) lab.propose('');
    lab.run(2000);
    const taken = Array.from({ length: 100 }, () => lab.propose('x'.repeat(1000)));
    assert.equal(taken.filter((index) => index !== undefined).length, 10);
    lab.run(500);
    assert.notEqual(lab.propose('x'.repeat(10_500)), undefined);
  });

  it('resends a snapshot chunk only when it is lost, not when it is slow', () => {
    const lab = createLab(3, { messageBytes: 1000 });
    const { leader, others } = split(lab);
    const [late] = others;
    assert.ok(late !== undefined);
    lab.crash(late);
    lab.propose('missed');
    lab.run(500);
    lab.compact(leader);
    lab.run(100);
    lab.conditions.delayMaxMs = 0;
    const offsets: number[] = [];
    lab.filter = (_from, _to, message) => {
      if (message.kind !== 'snapshot' || message.bytes.length === 0) return true;
      lab.pause(late);
      return offsets.push(message.offset) !== 3;
    };
    lab.start(late);
    for (let step = 0; step < 10; step += 1) {
      lab.run(900);
      lab.resume(late);
    }
    assert.deepEqual(offsets, [0, 1000, 2000, 2000, 3000, 4000]);
    assert.equal(late.machine?.commit, leader.machine?.commit);
  });

  it('buffers a limited number of responses while its disk has not stored a term', () => {
    const lab = createLab(3);
    const { leader, others } = split(lab);
    const heartbeat = { kind: 'append', term: 9, previousIndex: 0, previousTerm: 0, commit: 0, entries: [] } as const;
    for (let round = 1; round <= 5000; round += 1) {
      others[0]?.machine?.receive(leader.id, { ...heartbeat, round }, lab.simulator.now());
    }
    let answers = 0;
    lab.filter = (_from, _to, { term }) => {
      if (term === 9) answers += 1;
      return false;
    };
    lab.run(10);
    assert.equal(answers, 256);
  });
});

function createLab(count: number, rules: ConstructorParameters<typeof RaftLab>[2] = {}): RaftLab {
  const lab = new RaftLab(count, count, rules);
  assert.ok(lab.until(() => lab.leader?.machine?.isReady === true));
  lab.run(100);
  return lab;
}

function split(lab: RaftLab): { readonly leader: LabVoter; readonly others: readonly LabVoter[] } {
  const { leader } = lab;
  assert.ok(leader !== undefined);
  return { leader, others: lab.voters.filter((voter) => voter !== leader) };
}

function findLeader(voters: readonly LabVoter[]): LabVoter | undefined {
  return voters.find(({ machine }) => machine?.role === 'leader');
}
