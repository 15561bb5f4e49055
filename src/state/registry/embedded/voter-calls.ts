import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { atGrid, nextOnGrid } from '../../../base/time/grid.ts';
import type { VoterResponse, Result } from '../machine/responses.ts';
import { type Command, encodeCommands, encodeQueries, type Query } from '../machine/requests.ts';
import type { ChangeFollower } from '../api/registry-backend.ts';
import { slowVotersHint } from '../api/voters.ts';
import type { Channel } from './channel.ts';
import { type FinderDeps, LeaderFinder } from './leader-finder.ts';

export interface VoterCallsDeps extends FinderDeps {
  /** Random id of this client. It is never reused. */
  readonly client: string;
  readonly timeoutMs: number;
}

interface Call {
  readonly request: Command | Query;
  readonly deadline: number;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: ClusterError) => void;
  /** Number of times that the request was sent to a leader. */
  sendCount: number;
  /**
   * The commit index that this client knew when it first sent the request. The voters cache the results of commands to
   * deduplicate retries, and use this index to tell whether an earlier attempt is too old to be in that cache.
   */
  sinceIndex: number;
  /** The channel on which a stale read was sent while there was no leader. */
  staleReadChannel?: Channel;
}

const callsMax = 100_000;
const searchTickMs = 50;
const idleTickMs = 250;

/** The error of a node that knows no voter. It cannot tell whether they have not started yet, or there are none. */
export function noRegistryError(): ClusterError {
  const advice =
    'start the voters, and check the seeds. Only if the cluster has never had a registry, start one node with --registry (in a program: registry: true), or name three voters with --registry A,B,C; for another server, give --registry-config FILE';
  return new ClusterError('not-found', `this node has found no voter of the registry yet: ${advice}`);
}

/**
 * The client of the embedded registry, behind `EmbeddedBackend`. The *voters* are the nodes that keep the registry by
 * Raft. A *command* is a write that goes through their log; a *query* is any other request, and has a `subject`.
 *
 * It sends the requests of one event-loop turn to the leader as a batch, and resends pending requests when the leader
 * changes. Resending is safe, because the voters deduplicate commands by client and id.
 */
export class VoterCalls {
  readonly #deps: VoterCallsDeps;
  readonly #finder: LeaderFinder;
  /** Pending calls by id. Insertion order is the order of both ids and deadlines. */
  readonly #calls = new Map<number, Call>();
  /** The listeners of the open watches, by the id of their request. */
  readonly #watchListeners = new Map<number, ChangeFollower>();
  #unsent: Call[] = [];
  #cancelTick: CancelTimer | undefined;
  #isClosed = false;

  constructor(deps: VoterCallsDeps) {
    this.#deps = deps;
    this.#finder = new LeaderFinder(deps, {
      responded: (response) => this.#onResponse(response),
      leaderChanged: () => this.#onLeaderChanged(),
    });
    this.#scheduleTick(0);
  }

  /** Each request MUST have a higher id than the previous one. */
  call(request: Command | Query): Promise<Result> {
    const { clock, timeoutMs } = this.#deps;
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw new ClusterError('stopped', 'the node has stopped', { ran: false });
      if (this.#calls.size >= callsMax) throw new ClusterError('overloaded', `${callsMax} calls wait for the registry`);
      const call = { request, deadline: clock.now() + timeoutMs, resolve, reject, sendCount: 0, sinceIndex: 0 };
      this.#calls.set(request.id, call);
      if (this.#unsent.push(call) === 1) clock.afterTurn(() => this.#flush());
    });
  }

  follow(query: Query, follower: ChangeFollower): Unlisten {
    this.#watchListeners.set(query.id, follower);
    this.call(query).catch((error: unknown) => {
      if (stop()) follower.failed(ClusterError.from(error, 'internal'));
    });
    const stop = (): boolean => {
      if (!this.#watchListeners.delete(query.id)) return false;
      this.#calls.delete(query.id);
      this.#finder.leader?.send(encodeQueries([{ ...query, type: 'unfollow' }]));
      return true;
    };
    return stop;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTick?.();
    this.#finder.close();
    for (const call of this.#calls.values()) this.#fail(call, new ClusterError('stopped', 'the node has stopped'));
  }

  #flush(): void {
    const calls = this.#unsent.filter(({ request }) => this.#calls.has(request.id));
    this.#unsent = [];
    const { leader, isOutage, index: commitIndex } = this.#finder;
    if (leader === undefined || isOutage) {
      this.#handleWithoutLeader(calls);
      return;
    }
    const commands: Command[] = [];
    const queries: Query[] = [];
    let sinceIndex = commitIndex;
    for (const call of calls) {
      if (call.sendCount === 0) call.sinceIndex = commitIndex;
      call.sendCount += 1;
      sinceIndex = Math.min(sinceIndex, call.sinceIndex);
      if ('subject' in call.request) queries.push(call.request);
      else commands.push(call.request);
    }
    if (queries.length > 0) leader.send(encodeQueries(queries));
    if (commands.length === 0) return;
    // The oldest pending id. The voters can forget the outcomes of this client's earlier commands.
    const [lowestId = 0] = this.#calls.keys();
    for (const message of encodeCommands({ client: this.#deps.client, lowestId, sinceIndex, commands })) {
      leader.send(message);
    }
  }

  /**
   * Handles calls while there is no leader. Stale reads go to any voter. Other calls wait for the election, and fail
   * immediately once it has taken too long.
   */
  #handleWithoutLeader(calls: Iterable<Call>): void {
    const { addresses, isOutage, isOverdue } = this.#finder;
    // If the election is overdue, fail a call just before its deadline with an error that says whether it may have run.
    // At the deadline it would fail with `deadline-exceeded`, which leaves that unknown.
    const expiringBy = isOverdue ? this.#deps.clock.now() + 2 * searchTickMs : -Infinity;
    const staleReadChannel = this.#finder.findChannelForStaleReads();
    for (const call of calls) {
      const { request } = call;
      const isStale = request.type === 'stale-get' || request.type === 'stale-list';
      if (isStale && staleReadChannel !== undefined) {
        if (call.staleReadChannel !== staleReadChannel) staleReadChannel.send(encodeQueries([request]));
        call.staleReadChannel = staleReadChannel;
      } else if (addresses.length === 0) this.#fail(call, noRegistryError());
      else if (isOutage || call.deadline <= expiringBy) {
        this.#fail(call, outageError(this.#finder, isWrite(request) && call.sendCount > 0));
      }
    }
  }

  #onLeaderChanged(): void {
    for (const [id, follower] of this.#watchListeners) {
      // A watch that was never sent has received nothing, so it can wait for the next leader.
      if (this.#calls.get(id)?.sendCount === 0) continue;
      this.#watchListeners.delete(id);
      this.#calls.delete(id);
      follower.failed(new ClusterError('link-lost', 'the leader of the registry has changed'));
    }
    this.#unsent = [...this.#calls.values()];
    this.#flush();
    this.#scheduleTick(searchTickMs);
  }

  #onResponse(response: Exclude<VoterResponse, { type: 'status' }>): void {
    if (response.type === 'changes') {
      this.#watchListeners.get(response.id)?.changed(response.revision, response.changes);
      return;
    }
    const call = this.#calls.get(response.id);
    if (call === undefined) return;
    this.#calls.delete(response.id);
    if (response.type === 'result') call.resolve(response);
    // This leader refused the command, but an earlier one may have accepted it, so report the outcome as unknown.
    else if (response.code === 'overloaded' && call.sendCount > 1) {
      call.reject(new ClusterError('link-lost', response.message));
    } else call.reject(new ClusterError(response.code, response.message));
  }

  #scheduleTick(delayMs: number): void {
    const { clock, timeoutMs } = this.#deps;
    const isIdle = delayMs === idleTickMs;
    // Idle ticks run at multiples of their interval on the wall clock (the grid), so that they share one timer with
    // other periodic work.
    const at = isIdle ? nextOnGrid(clock, delayMs) : after(clock.now(), delayMs);
    this.#cancelTick?.();
    if (this.#isClosed) return;
    const tick = (): void => {
      const finder = this.#finder;
      const now = clock.now();
      finder.tick(now - at);
      if (finder.isSearching && this.#calls.size > 0) this.#handleWithoutLeader(this.#calls.values());
      for (const call of this.#calls.values()) {
        if (call.deadline > now) break;
        this.#fail(call, new ClusterError('deadline-exceeded', `the registry did not answer within ${timeoutMs} ms`));
      }
      this.#scheduleTick(finder.isSearching && !finder.isOutage ? searchTickMs : idleTickMs);
    };
    this.#cancelTick = isIdle ? atGrid(clock, delayMs, tick) : clock.setTimer(at, tick);
  }

  #fail(call: Call, error: ClusterError): void {
    this.#calls.delete(call.request.id);
    call.reject(error);
  }
}

function isWrite(request: Command | Query): boolean {
  return !('subject' in request) || request.type === 'add' || request.type === 'remove';
}

function describeOutage({ index: commitIndex, voterErrors, reachesMajority, addresses }: LeaderFinder): string {
  const queried = `(asked: ${addresses.join(', ')})`;
  if (reachesMajority) {
    const advice = 'check their CPU load, their disks and the network between them';
    return [`a majority of the voters answers, but no leader does ${queried}`, ...voterErrors, advice].join('; ');
  }
  // A commit index of 0 suggests that the registry has never started.
  const guess = commitIndex === 0 ? 'their first start needs all of them' : 'start the voters that are down';
  const advice = voterErrors.length > 0 ? voterErrors.join('; ') : `${guess}. ${slowVotersHint}`;
  return `no majority of the voters answers ${queried}; ${advice}`;
}

function outageError(finder: LeaderFinder, mayHaveRun: boolean): ClusterError {
  const text = describeOutage(finder);
  if (mayHaveRun) return new ClusterError('link-lost', `the result of the write is unknown: ${text}`);
  return new ClusterError('quorum-lost', text);
}
