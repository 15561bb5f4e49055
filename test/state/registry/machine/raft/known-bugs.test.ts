/** Bugs that other implementations of Raft have shipped. Those of disks and clients are in test/state/registry/embedded/known-bugs.test.ts. */
import assert from 'node:assert/strict';
import { emptyBytes } from '../../../../../src/base/bytes.ts';
import { toMonotonicMs } from '../../../../../src/base/clock.ts';
import { pickRandom, SeededRandom } from '../../../../../src/base/random.ts';
import { defaultRaftRules, type RaftEffects } from '../../../../../src/state/registry/machine/raft/raft-effects.ts';
import { type RaftEntry, votersToBytes } from '../../../../../src/state/registry/machine/raft/raft-entry.ts';
import { RaftMachine } from '../../../../../src/state/registry/machine/raft/raft-machine.ts';
import type { RaftMessage } from '../../../../../src/state/registry/machine/raft/raft-message.ts';
import { RaftLab } from '../../../../testing/scenarios/registry/raft-lab.ts';

const votersOf = (...ids: string[]) => ids.map((id) => ({ id, address: id }));
const three = votersOf('a', 'b', 'c');
const command = (term: number): RaftEntry => ({ term, kind: 'command', data: emptyBytes });
const addition: RaftEntry = { term: 1, kind: 'voters', data: votersToBytes(votersOf('a', 'b', 'c', 'd')) };
const voteRequest = { kind: 'vote', term: 2, isPreVote: false, isTransfer: true, lastIndex: 9, lastTerm: 1 } as const;
const append = (term: number, ...entries: RaftEntry[]): RaftMessage => ({
  kind: 'append',
  term,
  previousIndex: 1,
  previousTerm: 1,
  commit: 1,
  round: 1,
  entries,
});
const has = (index: number, round = 1): RaftMessage => ({
  kind: 'append-answer',
  term: 2,
  isMatch: true,
  index,
  previousIndex: 0,
  round,
});
const ignore = (): void => undefined;

/** Voter `a` of three, with a snapshot at index 1. The test is its disk and its network. */
function createVoter(entries: readonly RaftEntry[] = [], vote = { term: 1, vote: '' }) {
  const votes: (typeof vote)[] = [];
  const sent: RaftMessage[] = [];
  const reads: number[] = [];
  const effects: RaftEffects = {
    saveVote: (saved) => void votes.push(saved),
    send: (_to, message) => void sent.push(message),
    readReady: (id) => void reads.push(id),
    write: ignore,
    install: ignore,
    apply: ignore,
    changed: ignore,
  };
  const snapshot = { index: 1, term: 1, voters: three, data: Uint8Array.of(1) };
  const machine = new RaftMachine(
    { self: 'a', rules: defaultRaftRules, random: new SeededRandom(1), effects },
    { vote, snapshot, entries },
    toMonotonicMs(0),
  );
  const now = machine.wakeAt;
  const receive = (from: string, message: RaftMessage): void => machine.receive(from, message, now);
  const saveVotes = () => {
    const saved = votes.splice(0);
    saved.forEach(() => machine.voteSaved(now));
    return saved.at(-1);
  };
  const lead = (): void => {
    machine.tick(now);
    for (const isPreVote of [true, false]) {
      receive('b', { kind: 'vote-answer', term: 2, isPreVote, isGranted: true });
      saveVotes();
    }
    assert.equal(machine.role, 'leader');
  };
  const granted = () => sent.flatMap((message) => (message.kind === 'vote-answer' ? message.isGranted : []));
  return { machine, now, votes, sent, reads, receive, saveVotes, lead, granted };
}

describe('protocol/raft: known bugs', () => {
  it('does not commit an entry of an older term by counting replicas', () => {
    const { machine, now, receive, lead } = createVoter([command(1)]);
    lead();
    machine.written(now);
    receive('b', has(2));
    assert.equal(machine.commit, 1);
    receive('b', has(3));
    assert.equal(machine.commit, 3);
  });

  it('remembers its vote after a restart and after stepping down', () => {
    const first = createVoter();
    first.receive('b', voteRequest);
    const restarted = createVoter([], first.saveVotes());
    restarted.receive('c', voteRequest);
    const leader = createVoter();
    leader.lead();
    while (leader.machine.role === 'leader') leader.machine.tick(leader.machine.wakeAt);
    leader.receive('c', { ...voteRequest, lastTerm: 2 });
    assert.deepEqual([first.granted(), restarted.granted(), leader.granted()], [[true], [false], [false]]);
  });

  it('never stores a new term with an old vote, and responds only after the vote is stored', () => {
    const { receive, votes, saveVotes, granted } = createVoter([], { term: 1, vote: 'c' });
    receive('b', voteRequest);
    assert.deepEqual([votes.map(({ term, vote }) => `${term}${vote}`), granted()], [['2', '2b'], []]);
    saveVotes();
    assert.deepEqual(granted(), [true]);
  });

  it('does not count the leader before its own sync has completed', () => {
    const { machine, now, receive, lead } = createVoter();
    lead();
    receive('b', has(2));
    assert.equal(machine.commit, 1);
    machine.written(now);
    assert.equal(machine.commit, 2);
  });

  it('excludes uncommitted voters from a snapshot', () => {
    const { machine } = createVoter([addition]);
    assert.equal(machine.log.voters.length, 4);
    assert.deepEqual(machine.log.votersAt(machine.commit), three);
  });

  it('reverts a change of the voters when its entry is truncated', () => {
    const { machine, receive } = createVoter([addition]);
    receive('b', append(2, command(2)));
    assert.deepEqual(machine.log.voters, three);
  });

  it('adopts the voters of a snapshot that it installs', () => {
    const { machine, receive } = createVoter([addition]);
    const voters = votersOf('a', 'b');
    receive('b', {
      kind: 'snapshot',
      term: 2,
      lastIndex: 7,
      lastTerm: 2,
      voters,
      offset: 0,
      totalBytes: 0,
      round: 1,
      bytes: emptyBytes,
    });
    assert.deepEqual(machine.log.voters, voters);
  });

  it('does not truncate acknowledged entries because of a delayed message', () => {
    const { machine, receive } = createVoter([command(1), command(1), command(1)]);
    receive('b', append(1, command(1)));
    assert.equal(machine.log.last, 4);
  });

  it('refuses a leader that contradicts its own entries', () => {
    const { machine, receive } = createVoter();
    receive('b', append(2, command(1), command(2)));
    receive('b', append(2, command(2)));
    assert.deepEqual([machine.invalidMessageCount, machine.log.last], [1, 3]);
  });

  it('ignores votes that it has not requested yet', () => {
    const { machine, now, receive } = createVoter();
    machine.tick(now);
    receive('b', { kind: 'vote-answer', term: 2, isPreVote: true, isGranted: true });
    for (const from of ['b', 'c']) receive(from, { kind: 'vote-answer', term: 2, isPreVote: false, isGranted: true });
    assert.equal(machine.role, 'candidate');
  });

  it('stays the leader if a handover names itself as the sender', () => {
    const { machine, receive, lead } = createVoter();
    lead();
    receive('a', { kind: 'campaign', term: 2 });
    assert.deepEqual([machine.role, machine.term], ['leader', 2]);
  });

  it('breaks no invariant, whatever its peers send', () => {
    const random = new SeededRandom(1);
    const small = (): number => random.below(6);
    const flag = (): boolean => random.below(2) === 0;
    const draw = (term: number): RaftMessage =>
      pickRandom<RaftMessage>(random, [
        { kind: 'vote', term, isPreVote: flag(), isTransfer: flag(), lastIndex: small(), lastTerm: small() },
        { kind: 'vote-answer', term, isPreVote: flag(), isGranted: true },
        {
          kind: 'append',
          term,
          previousIndex: small(),
          previousTerm: small(),
          commit: small(),
          round: 1,
          entries: Array.from({ length: small() }, () => command(small())),
        },
        { kind: 'append-answer', term, isMatch: flag(), index: small(), previousIndex: small(), round: small() },
        {
          kind: 'snapshot',
          term,
          lastIndex: small(),
          lastTerm: small(),
          voters: three,
          offset: 0,
          totalBytes: 0,
          round: 1,
          bytes: emptyBytes,
        },
        { kind: 'campaign', term },
      ]);
    for (let run = 0; run < 2000; run += 1) {
      const { machine, now, receive, saveVotes, lead } = createVoter();
      if (flag()) lead();
      for (let step = 0; step < 30; step += 1) {
        const { commit, term } = machine;
        receive(pickRandom(random, three).id, draw(term + Number(small() === 0)));
        if (small() === 0) saveVotes();
        if (small() === 0) machine.written(now);
        assert.ok(commit <= machine.commit && machine.commit <= machine.log.last);
      }
    }
  });

  it('confirms a read only by responses to a later heartbeat, never by time', () => {
    const { machine, now, receive, lead, reads } = createVoter();
    lead();
    machine.written(now);
    receive('b', has(2));
    machine.read(7);
    machine.flush(now);
    receive('c', has(2));
    assert.equal(reads.length, 0);
    receive('c', has(2, 2));
    assert.deepEqual(reads, [7]);
  });

  it('elects a leader when the longest log has the lower term', () => {
    const lab = new RaftLab(1, 3);
    lab.run(3000);
    const [, longest, highest] = lab.voters;
    assert.ok(longest !== undefined && highest !== undefined);
    for (const voter of lab.voters) lab.crash(voter);
    longest.disk.entries.push(command(longest.disk.vote.term));
    highest.disk.vote = { term: 50, vote: highest.id };
    lab.start(longest);
    lab.start(highest);
    assert.ok(lab.until(() => lab.leader === longest, 10_000));
  });

  it('does not resend a snapshot chunk for each read', () => {
    const { machine, now, receive, lead, sent } = createVoter();
    lead();
    for (const previousIndex of [2, 1]) {
      receive('c', { kind: 'append-answer', term: 2, isMatch: false, index: 0, previousIndex, round: 1 });
    }
    for (let round = 1; round < 50; round += 1) {
      receive('b', has(2, round));
      machine.read(round);
      machine.flush(now);
    }
    assert.equal(sent.filter((one) => one.kind === 'snapshot' && one.bytes.length > 0).length, 1);
  });
});
