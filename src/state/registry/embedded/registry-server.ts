import { after, type CancelTimer } from '../../../base/clock.js';
import { ClusterError, type ErrorCode } from '../../../base/errors.js';
import { entryBytesMax, votersMax } from '../machine/raft/raft-entry.js';
import type { VoterStatus } from '../machine/answers.js';
import { decodeCommands, decodeQueries, messageKinds, type Query } from '../machine/requests.js';
import { AddressOwners } from './address-owners.js';
import { askStatus } from './ask-status.js';
import { Caller } from './caller.js';
import { type Channel, type ChannelListener, openLocalChannel } from './channel.js';
import { openVoter } from './open-voter.js';
import { changeMsMax } from './voter-changes.js';
import type { VoterDeps } from './voter-deps.js';
import { probeDisk, readMark } from './voter-disk.js';
import { VoterDriver } from './voter-driver.js';

const reopenMs = 1000;
const foundingMs = 200;
/** It is normal that the other voters start a little later. */
const foundingQuietMs = 10_000;
/** The faults after which a voter is opened again. */
const remedies: Readonly<Partial<Record<ErrorCode, string>>> = {
  'disk-full': 'free space on its disk, and it resumes automatically',
  'disk-failed': 'check its disk; it resumes automatically when the disk works',
};

function isDiskFault(error: unknown): error is ClusterError {
  return error instanceof ClusterError && error.code in remedies;
}

/** The part of a node in the embedded registry. Every node says where the voters are, and some nodes are voters. */
export class RegistryServer {
  /** Messages that no correct node sends. Each one closes its channel. */
  malformed = 0;
  readonly #deps: VoterDeps;
  readonly #onChange: (status: VoterStatus) => void;
  readonly #firstVoters: readonly string[];
  /** The options may name this node by a host name. A dial of such an address shows that it is this node. */
  readonly #ownAddresses: Set<string>;
  /** With true for clients that have asked for the status. They hear of each change. */
  readonly #callers = new Map<Caller, boolean>();
  #voter: VoterDriver | undefined;
  #opening: Promise<VoterDriver> | undefined;
  #cancelFounding: CancelTimer | undefined;
  #cancelReopening: CancelTimer | undefined;
  /** Why the voter does not vote at present. */
  #fault: { readonly reason: ClusterError; readonly clear: () => void } | undefined;
  #isStopped = false;
  #hasVoted = false;
  /** A full list loses the address of this node before it gets its new id. The node waits for that until this time. */
  #replacedUntil = -Infinity;

  readonly dial: VoterDeps['dial'];
  readonly owners: AddressOwners;

  constructor(deps: VoterDeps, onChange: (status: VoterStatus) => void) {
    this.#onChange = onChange;
    this.#firstVoters = deps.firstVoters === 'self' ? [deps.address] : deps.firstVoters;
    this.#ownAddresses = new Set([deps.address]);
    this.dial = (address, listener) => {
      if (this.#ownAddresses.has(address)) {
        return openLocalChannel(deps.clock, (channel) => this.accept(channel), listener);
      }
      return deps.dial(address, {
        message: (bytes) => listener.message(bytes),
        closed: (error) => {
          if (error?.code === 'name-taken') this.#onOwnAddress(address);
          listener.closed(error);
        },
      });
    };
    this.#deps = { ...deps, dial: this.dial };
    this.owners = new AddressOwners(this.#deps);
  }

  get voter(): VoterDriver | undefined {
    return this.#voter;
  }

  get status(): VoterStatus {
    const { nodeName: node, announced } = this.#deps;
    const status = this.#voter?.status ?? {
      role: 'client',
      node,
      voter: '',
      group: '',
      term: 0,
      index: 0,
      isolatedMs: 0,
      voters: [],
    };
    if (status.role === 'leader' || status.role === 'follower') return status;
    const known = [...status.voters, ...announced()];
    return { ...status, voters: known.length > 0 ? [...new Set(known)] : this.#firstVoters };
  }

  /** This node has a data folder, and has not been a voter since its start. */
  get mayAwaitVote(): boolean {
    return !this.#hasVoted && this.#deps.storage !== undefined;
  }

  /**
   * The other voters count on this address, but it has lost its disk and has not been admitted again. Until then the registry cannot lose
   * a further voter. `lists` has the voters as each of the others knows them. All must agree, because one of them may be out of date.
   */
  awaitsVote(lists: readonly (readonly string[])[]): boolean {
    if (!this.mayAwaitVote || this.#fault !== undefined) return false;
    if (this.#deps.clock.now() < this.#replacedUntil) return true;
    return lists.length > 0 && lists.every((list) => list.some((address) => this.#mayBeOwn(address)));
  }

  #mayBeOwn(address: string): boolean {
    return this.#ownAddresses.has(address) || this.owners.isAwaited(address);
  }

  /** Starts the voter if the options or the data folder say that this node is one. */
  async start(): Promise<void> {
    const { storage, address } = this.#deps;
    const wasVoter = storage !== undefined && readMark(storage.state).end > 0;
    try {
      if (wasVoter) await this.#open();
      if (this.#firstVoters.includes(address)) await this.#beFirstVoter();
    } catch (error) {
      // The node starts without its vote, so that it can delete data and use the other voters.
      if (!isDiskFault(error)) throw error;
      this.#onFault(error);
    }
  }

  /** See `VoterDriver.handOver`. */
  async handOver(): Promise<void> {
    await this.#voter?.handOver();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.owners.stop();
    this.#cancelFounding?.();
    this.#cancelReopening?.();
    await Promise.allSettled([this.#opening]);
    try {
      await this.#voter?.stop();
    } finally {
      for (const caller of this.#callers.keys()) caller.close();
      this.#callers.clear();
    }
  }

  accept(channel: Channel): ChannelListener {
    const caller = new Caller(channel, this.#deps.clock);
    this.#callers.set(caller, false);
    const closed = (): void => {
      this.#callers.delete(caller);
      caller.close();
      this.#voter?.closed(channel);
    };
    const message = (bytes: Uint8Array): void => {
      if (
        bytes[0] === messageKinds.raft ? (this.#voter?.receive(bytes, channel) ?? true) : this.#serve(caller, bytes)
      ) {
        return;
      }
      this.malformed += 1;
      closed();
    };
    return { message, closed };
  }

  /** Returns false for a malformed message. A node that does not lead answers with its status. */
  #serve(caller: Caller, bytes: Uint8Array): boolean {
    const batch = bytes.length <= entryBytesMax ? decodeCommands(bytes) : undefined;
    if (batch !== undefined) {
      if (this.#voter?.propose(caller, batch, bytes) !== true) this.#sendStatus(caller);
      return true;
    }
    const queries = decodeQueries(bytes)?.filter((query) => !this.#answerHere(caller, query));
    if (queries === undefined) return false;
    if (queries.length > 0 && this.#voter?.read(caller, queries) !== true) this.#sendStatus(caller);
    return true;
  }

  /** Returns false for a query that needs the leader. */
  #answerHere(caller: Caller, query: Query): boolean {
    const store = this.#voter?.state.store;
    if (query.type === 'status') {
      this.#callers.set(caller, true);
      caller.reportProgress(store?.revision ?? 0);
      this.#sendStatus(caller);
    } else if (query.type === 'enlist') void this.#enlist(caller, query.id);
    else if ((query.type === 'stale-get' || query.type === 'stale-list') && store !== undefined) {
      caller.read(query, store);
    } else return false;
    return true;
  }

  #sendStatus(caller: Caller): void {
    caller.answer({ type: 'status', id: 0, status: this.status });
    // No call has the id 0, so clients of older releases ignore this.
    if (this.#fault !== undefined) caller.fail(0, this.#fault.reason);
  }

  async #enlist(caller: Caller, id: number): Promise<void> {
    try {
      this.#checkStorage();
      await this.#open();
      if (this.#fault !== undefined) throw this.#fault.reason;
      this.#sendStatus(caller);
    } catch (error) {
      caller.fail(id, ClusterError.from(error, 'disk-failed'));
    }
  }

  #checkStorage(): void {
    const { storage, nodeName } = this.#deps;
    if (storage !== undefined) return;
    throw new ClusterError(
      'invalid-options',
      `node ${nodeName} needs a data directory to be a voter: add --data (in a program: data)`,
    );
  }

  #open(): Promise<VoterDriver> {
    if (this.#isStopped) {
      return Promise.reject(new ClusterError('unavailable', `node ${this.#deps.nodeName} is stopping`));
    }
    this.#opening ??= this.#openVoter().catch((error: unknown) => {
      // The next attempt may find space on the disk.
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /** See `VoterDriver.eraseHistory`. A node that is no voter has nothing to erase. */
  async eraseHistory(): Promise<void> {
    if (this.#fault !== undefined) throw this.#fault.reason;
    await this.#voter?.eraseHistory();
  }

  async #openVoter(): Promise<VoterDriver> {
    this.#voter = new VoterDriver(this.#deps, await openVoter(this.#deps), {
      changed: () => this.#changed(),
      failed: (error) => this.#onFault(error),
    });
    if (this.#fault !== undefined) {
      this.#deps.logger.info('the disk works, so this node votes in the registry again');
      this.#fault.clear();
      this.#fault = undefined;
    }
    this.#changed();
    return this.#voter;
  }

  #onFault(error: ClusterError): void {
    const { clock, concerns, logger, nodeName } = this.#deps;
    if (this.#isStopped) return;
    const isFull = error.code === 'disk-full';
    this.#cancelReopening?.();
    if (isDiskFault(error)) {
      this.#cancelReopening = clock.setTimer(after(clock.now(), reopenMs), () => void this.#reopen());
    }
    if (this.#fault?.reason.code === error.code) return;
    const remedy = remedies[error.code] ?? 'check its disk, and restart it';
    logger.error(`this node no longer votes in the registry: ${remedy}`, { error });
    const message = `node ${nodeName} does not vote, because ${isFull ? 'its disk is full' : `it has failed with ${error.code}`}`;
    this.#fault = {
      reason: new ClusterError(error.code, `${message}: ${remedy}`),
      clear: concerns.raise({ check: 'registry', kind: 'stopped', subject: `voter ${nodeName}`, message, remedy }),
    };
    this.#changed();
  }

  /** The stopped voter has more in its memory than on its disk. So a new one reads the disk, as after a restart. */
  async #reopen(): Promise<void> {
    const { storage } = this.#deps;
    // A request to become a voter may have opened it meanwhile.
    await Promise.allSettled([this.#opening]);
    if (this.#isStopped || this.#fault === undefined) return;
    const opening = (async () => {
      // A checkpoint that fails half-way would use up the little space that there is.
      if (storage !== undefined) await probeDisk(storage.state);
      // Closing can only repeat the error that has stopped the voter.
      await Promise.allSettled([this.#voter?.stop()]);
      return this.#openVoter();
    })();
    const stopped = this.#opening;
    this.#opening = opening;
    try {
      await opening;
    } catch (error) {
      this.#opening = stopped;
      this.#onFault(ClusterError.from(error, 'disk-failed'));
      return;
    }
    this.#cancelFounding?.();
    if (this.#voter !== undefined) this.#foundIfFirst(this.#voter);
  }

  #changed(): void {
    const { status } = this;
    const { log, self } = this.#voter?.machine ?? {};
    const own = log?.voters.find(({ id }) => id === self);
    // A voter that it replaces has the same address, and counts for the majority until it is removed.
    this.#hasVoted ||= log?.voters.filter(({ address }) => address === own?.address).length === 1;
    if (log?.voters.length === votersMax && log.voters.some(({ address }) => this.#ownAddresses.has(address))) {
      this.#replacedUntil = this.#deps.clock.now() + changeMsMax;
    }
    for (const [caller, isClient] of this.#callers) {
      if (status.role !== 'leader') caller.unfollowAll();
      if (isClient) this.#sendStatus(caller);
    }
    this.#onChange(this.#voter?.status ?? status);
  }

  #onOwnAddress(address: string): void {
    if (this.#ownAddresses.has(address)) return;
    this.#ownAddresses.add(address);
    if (!this.#firstVoters.includes(address)) return;
    this.#beFirstVoter().catch((error: unknown) => {
      if (isDiskFault(error)) this.#onFault(error);
      else if (!this.#isStopped) {
        this.#deps.logger.error('this node is named as a voter, but cannot be one', { address, error });
      }
    });
  }

  async #beFirstVoter(): Promise<void> {
    const { announced, logger } = this.#deps;
    if (this.#firstVoters.length > 1) this.#checkStorage();
    else if (this.#voter === undefined && announced().length > 0) {
      logger.warn('the cluster has a registry already, so this node uses it and starts no second one', {
        voters: announced(),
      });
      return;
    }
    this.#foundIfFirst(await this.#open());
  }

  #foundIfFirst(voter: VoterDriver): void {
    const { storage } = this.#deps;
    // A voter that began alone and is empty after damage had other voters. They still have the registry.
    if (this.#firstVoters.length === 1 && storage !== undefined && readMark(storage.state).generation > 0) return;
    if (this.#ownAddresses.has(this.#firstVoters[0] ?? '')) {
      void this.#found(voter, this.#deps.clock.now() + foundingQuietMs);
    }
  }

  /** The first of the first voters begins the registry when all of them answer and are empty. So a lost disk never begins a second one. */
  async #found(voter: VoterDriver, warnAt: number): Promise<void> {
    const { clock, announced, logger } = this.#deps;
    if (voter.isStopped || voter.machine.log.last > 0) return;
    const ask = async (address: string): Promise<{ readonly id: string; readonly address: string }> => {
      const status = await askStatus(this.#deps, address);
      if (status instanceof ClusterError) return { id: '', address };
      const isEmpty = status.group === '' || status.group === voter.machine.self;
      return { id: isEmpty && status.voters.join() === this.#firstVoters.join() ? status.voter : '', address };
    };
    const voters = await Promise.all(this.#firstVoters.map(ask));
    if (this.#isStopped) return;
    const ids = new Set(voters.map(({ id }) => id));
    if (!ids.has('') && ids.size === voters.length && announced().length === 0) {
      voter.found(voters);
      return;
    }
    const isLate = clock.now() >= warnAt;
    const missing = voters.flatMap(({ id, address }) => (id === '' ? address : []));
    if (isLate) {
      logger.warn('this voter has no data and waits for the others: all need the same list of voters', { missing });
    }
    this.#cancelFounding = clock.setTimer(
      after(clock.now(), foundingMs),
      () => void this.#found(voter, isLate ? Infinity : warnAt),
    );
  }
}
