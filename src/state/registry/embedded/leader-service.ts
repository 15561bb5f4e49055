import { admit, isNearlyFull, nearlyFullPercent } from '../machine/admission.ts';
import type { RaftMachine } from '../machine/raft/raft-machine.ts';
import { type Outcome, type ReplicatedState, stateLimits } from '../machine/replicated-state.ts';
import { type Command, type CommandBatch, encodeCommands, type Query } from '../machine/requests.ts';
import { SessionDeadlines } from '../machine/session-deadlines.ts';
import type { Caller } from './caller.ts';
import { VoterChanges } from './voter-changes.ts';
import type { VoterDeps } from './voter-deps.ts';

/**
 * The errors for commands that the registry rejects. `forgotten`: a retried write is so old that its deduplication
 * record is gone.
 */
const refusals = {
  overloaded: { code: 'overloaded', message: 'too many writes wait for the disks of the voters' },
  full: { code: 'disk-full', message: `the registry has reached ${stateLimits.bytesMax / 0x10_0000} MiB: delete keys` },
  nearlyFull: {
    code: 'overloaded',
    message: `the registry is over ${nearlyFullPercent} % full, so no job accepts new runs: try later, or remove runs`,
  },
  forgotten: { code: 'link-lost', message: 'the registry no longer knows whether this write has happened' },
} as const;

/**
 * Serves the clients of the embedded registry while this node is its Raft leader. Writes are proposed to the log, and
 * get their response when they are applied. Reads wait until a majority has confirmed the leadership. It also expires
 * the sessions that are not renewed. There is one for each period of leadership, created once the leader has committed
 * its whole log.
 */
export class LeaderService {
  /** Handles requests to add and remove voters. */
  readonly changes: VoterChanges;
  readonly #deps: VoterDeps;
  readonly #machine: RaftMachine;
  readonly #state: ReplicatedState;
  readonly #deadlines: SessionDeadlines;
  /** Proposed batches that wait to be committed, by log index. */
  readonly #proposed = new Map<number, readonly [Caller, CommandBatch]>();
  /** Queries that wait for a majority to confirm the leadership, by read id. */
  readonly #reads = new Map<number, readonly [Caller, readonly Query[]]>();

  constructor(deps: VoterDeps, machine: RaftMachine, state: ReplicatedState, group: string) {
    this.#deps = deps;
    this.#machine = machine;
    this.#state = state;
    this.#deadlines = new SessionDeadlines(state.store.sessions, deps.clock.now());
    this.changes = new VoterChanges(deps, machine, group);
  }

  propose(caller: Caller, batch: CommandBatch, bytes: Uint8Array): void {
    const { store } = this.#state;
    if (!isNearlyFull(store)) {
      this.#append(caller, batch, bytes);
      return;
    }
    for (const command of batch.commands) {
      const admission = command.type === 'commit' ? admit(store, command.commit) : 'ordinary';
      if (admission === 'refused') {
        caller.fail(command.id, refusals.nearlyFull);
        continue;
      }
      const isExempt = command.type === 'commit' && admission === 'exempt';
      const single = { ...batch, commands: [isExempt ? { ...command, isExempt } : command] };
      for (const entry of encodeCommands(single)) this.#append(caller, single, entry);
    }
  }

  #append(caller: Caller, batch: CommandBatch, bytes: Uint8Array): void {
    const index = this.#machine.propose(bytes);
    // A number is the log index of the new entry. Anything else is a refusal.
    if (typeof index === 'number') this.#proposed.set(index, [caller, batch]);
    else for (const { id } of batch.commands) caller.fail(id, refusals.overloaded);
  }

  /** Applies an entry that a client is waiting for, and responds. Returns false for any other entry. */
  apply(index: number): boolean {
    const proposed = this.#proposed.get(index);
    if (proposed === undefined) return false;
    const [caller, batch] = proposed;
    this.#proposed.delete(index);
    this.#state.apply(index, batch, (command, outcome) => this.#sendOutcome(caller, command, outcome));
    caller.flush();
    return true;
  }

  /**
   * Starts a linearizable read, which is served once a majority has confirmed this leader. A voter never reuses a
   * `readId`.
   */
  read(readId: number, caller: Caller, queries: readonly Query[]): void {
    this.#reads.set(readId, [caller, queries]);
    this.#machine.read(readId);
  }

  readReady(readId: number): void {
    const read = this.#reads.get(readId);
    if (read === undefined) return;
    const [caller, queries] = read;
    this.#reads.delete(readId);
    for (const query of queries) this.#serveQuery(caller, query);
    caller.flush();
  }

  tick(): void {
    const expired = this.#deadlines.check(this.#deps.clock.now());
    const commands = expired.map((session): Command => ({ type: 'close', id: 0, session }));
    // Close the expired sessions through the log. The empty `client` marks the leader's own commands, for which the
    // deduplication fields are 0. If the proposal is refused, the next tick retries it.
    for (const bytes of encodeCommands({ client: '', lowestId: 0, sinceIndex: 0, commands })) {
      this.#machine.propose(bytes);
    }
    this.changes.tick();
  }

  #serveQuery(caller: Caller, query: Query): void {
    const { type, id, subject } = query;
    if (type === 'get' || type === 'list') caller.read(query, this.#state.store);
    else if (type === 'renew') caller.result(id, this.#deadlines.renew(subject, this.#deps.clock.now()) ? 1 : 0);
    else if (type === 'follow') caller.follow(query, this.#state.store);
    else if (type === 'unfollow') caller.unfollow(id);
    else if (type === 'add' || type === 'remove') this.changes.request(caller, query);
  }

  #sendOutcome(caller: Caller, command: Command, outcome: Outcome): void {
    const listPath = command.type === 'commit' ? command.listPath : undefined;
    if (typeof outcome === 'string') caller.fail(command.id, refusals[outcome]);
    else caller.result(command.id, outcome, listPath === undefined ? undefined : this.#state.store.list(listPath));
  }
}
