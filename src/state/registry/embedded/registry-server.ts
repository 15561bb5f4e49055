import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, type ErrorCode } from '../../../base/errors.ts';
import { entryBytesMax, votersMax } from '../machine/raft/raft-entry.ts';
import type { VoterStatus } from '../machine/responses.ts';
import { decodeCommands, decodeQueries, messageKinds, type Query } from '../machine/requests.ts';
import { AddressOwners } from './address-owners.ts';
import { fetchStatus } from './fetch-status.ts';
import { Caller } from './caller.ts';
import { type Channel, type ChannelListener, openLocalChannel } from './channel.ts';
import { openVoter } from './open-voter.ts';
import { changeMsMax } from './voter-changes.ts';
import type { VoterDeps } from './voter-deps.ts';
import { probeDisk, readMark } from './voter-disk.ts';
import { VoterDriver } from './voter-driver.ts';

const reopenMs = 1000;
const bootstrapRetryMs = 200;
/** How long bootstrapping waits before it logs a warning. It is normal for the other voters to start a little later. */
const bootstrapWarningMs = 10_000;
/** The disk errors after which the voter is reopened, each with advice for the operator. */
const remedies: Readonly<Partial<Record<ErrorCode, string>>> = {
  'disk-full': 'free space on its disk, and it resumes automatically',
  'disk-failed': 'check its disk; it resumes automatically when the disk works',
};

function isDiskError(error: unknown): error is ClusterError {
  return error instanceof ClusterError && error.code in remedies;
}

/**
 * The server side of the embedded registry, which a few nodes, the *voters*, keep by Raft. The server runs on every
 * node, and accepts channels from clients and voters. Every node responds to status queries, so that clients can find
 * the voters. Requests that need the leader go to the local `VoterDriver`; if that does not lead, the client gets a
 * status instead.
 *
 * A node starts without a voter. It opens one if its data directory has one, if the options name it as an initial
 * voter, or when a leader *enlists* it, which is the request that precedes adding it to the voter list. After a disk
 * error the voter stops, and is reopened from the disk every `reopenMs` until that works. Any other failure needs a
 * restart.
 *
 * A voter's id is stored with its data. So a voter that has lost its disk returns with the same address and a new id,
 * and cannot vote until the leader has replaced its old id in the voter list. That is its *readmission*.
 *
 * At most one voter runs at a time. A new registry is bootstrapped only by the first initial voter, and only when all
 * initial voters respond and belong to no registry yet (their `group` is empty).
 */
export class RegistryServer {
  /** Number of malformed messages received. Each one closes its channel. */
  malformedMessageCount = 0;
  readonly #deps: VoterDeps;
  readonly #onChange: (status: VoterStatus) => void;
  readonly #initialVoters: readonly string[];
  /**
   * Addresses known to lead to this node. The options may use a host name for it, which is added once a dial fails with
   * `name-taken`, because the node has reached itself.
   */
  readonly #ownAddresses: Set<string>;
  /**
   * All connected callers. The value is true for clients that have queried the status, which are notified of each
   * change.
   */
  readonly #callers = new Map<Caller, boolean>();
  #voter: VoterDriver | undefined;
  /** The latest attempt to open the voter. It stays set after success, so that the voter is opened only once. */
  #opening: Promise<VoterDriver> | undefined;
  #cancelBootstrap: CancelTimer | undefined;
  #cancelReopening: CancelTimer | undefined;
  /** Why the voter is not voting, and a function that clears the warning raised for it. */
  #failure: { readonly reason: ClusterError; readonly clear: () => void } | undefined;
  #isStopped = false;
  /** Whether this node has, since its start, been in the voter list as the only voter with its address. */
  #hasVoted = false;
  /**
   * Until this time, this node assumes that its readmission is in progress even if no list has its address. A full
   * voter list has no room for both ids, so the leader removes the old one before it adds the new one.
   */
  #readmissionDeadline = -Infinity;

  readonly dial: VoterDeps['dial'];
  /** Resolves which node is behind each voter address. */
  readonly owners: AddressOwners;

  constructor(deps: VoterDeps, onChange: (status: VoterStatus) => void) {
    this.#onChange = onChange;
    this.#initialVoters = deps.initialVoters === 'self' ? [deps.address] : deps.initialVoters;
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
    const { nodeName: node, announcedVoters } = this.#deps;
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
    // This node is in no contact with a leader, so add the voter addresses that other members announce.
    const knownVoters = [...status.voters, ...announcedVoters()];
    return { ...status, voters: knownVoters.length > 0 ? [...new Set(knownVoters)] : this.#initialVoters };
  }

  /** The addresses of all voters if this node is one, but cannot vote because its disk is full. Otherwise empty. */
  get votersOnFullDisk(): readonly string[] {
    const { storage } = this.#deps;
    if (this.#failure?.reason.code !== 'disk-full' || storage === undefined) return [];
    const { voters } = this.status;
    return readMark(storage.state).end > 0 && voters.some((address) => this.#ownAddresses.has(address)) ? voters : [];
  }

  /** Whether this node has a data directory, and has not been a voter since its start. */
  get mayAwaitReadmission(): boolean {
    return !this.#hasVoted && this.#deps.storage !== undefined;
  }

  /**
   * Whether this node has lost its data, and the other voters still count on its address. Until it is readmitted, the
   * registry cannot afford to lose another voter. The argument has the voter list of each other voter. All of them must
   * contain the address, because a single list may be out of date.
   */
  awaitsReadmission(voterListsOfPeers: readonly (readonly string[])[]): boolean {
    if (!this.mayAwaitReadmission || this.#failure !== undefined) return false;
    if (this.#deps.clock.now() < this.#readmissionDeadline) return true;
    return (
      voterListsOfPeers.length > 0 && voterListsOfPeers.every((list) => list.some((address) => this.#mayBeOwn(address)))
    );
  }

  #mayBeOwn(address: string): boolean {
    return this.#ownAddresses.has(address) || this.owners.isAwaited(address);
  }

  /** Starts the voter if the options or the data directory say that this node is one. */
  async start(): Promise<void> {
    const { storage, address } = this.#deps;
    // The mark is a small record with the length (`end`) of the voter's log. It is 0 if this node has never been a
    // voter.
    const wasVoter = storage !== undefined && readMark(storage.state).end > 0;
    try {
      if (wasVoter) await this.#open();
      if (this.#initialVoters.includes(address)) await this.#startInitialVoter();
    } catch (error) {
      // Start without voting, so that the node can still delete data and use the other voters.
      if (!isDiskError(error)) throw error;
      this.#onFailure(error);
    }
  }

  /** Transfers leadership to another voter, if this node leads. */
  async handOver(): Promise<void> {
    await this.#voter?.handOver();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.owners.stop();
    this.#cancelBootstrap?.();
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
      // Raft messages go to the voter, and are ignored without one. Both handlers return false for a malformed message.
      if (
        bytes[0] === messageKinds.raft ? (this.#voter?.receive(bytes, channel) ?? true) : this.#serve(caller, bytes)
      ) {
        return;
      }
      this.malformedMessageCount += 1;
      closed();
    };
    return { message, closed };
  }

  /**
   * Handles a client message, and returns false if it is malformed. A node that is not the leader responds with its
   * status.
   */
  #serve(caller: Caller, bytes: Uint8Array): boolean {
    const batch = bytes.length <= entryBytesMax ? decodeCommands(bytes) : undefined;
    if (batch !== undefined) {
      if (this.#voter?.propose(caller, batch, bytes) !== true) this.#sendStatus(caller);
      return true;
    }
    const queries = decodeQueries(bytes)?.filter((query) => !this.#serveLocally(caller, query));
    if (queries === undefined) return false;
    if (queries.length > 0 && this.#voter?.read(caller, queries) !== true) this.#sendStatus(caller);
    return true;
  }

  /** Serves a query that does not need the leader. Returns false for any other query. */
  #serveLocally(caller: Caller, query: Query): boolean {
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
    caller.respond({ type: 'status', id: 0, status: this.status });
    // Send the reason why this node does not vote as an error with id 0. No call has that id.
    if (this.#failure !== undefined) caller.fail(0, this.#failure.reason);
  }

  async #enlist(caller: Caller, id: number): Promise<void> {
    try {
      this.#checkStorage();
      await this.#open();
      if (this.#failure !== undefined) throw this.#failure.reason;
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
      // Allow another attempt, which may find free space on the disk.
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /** Removes overwritten and deleted values from the voter's disk. Does nothing if this node is not a voter. */
  async eraseHistory(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure.reason;
    await this.#voter?.eraseHistory();
  }

  async #openVoter(): Promise<VoterDriver> {
    this.#voter = new VoterDriver(this.#deps, await openVoter(this.#deps), {
      changed: () => this.#changed(),
      failed: (error) => this.#onFailure(error),
    });
    if (this.#failure !== undefined) {
      this.#deps.logger.info('the disk works, so this node votes in the registry again');
      this.#failure.clear();
      this.#failure = undefined;
    }
    this.#changed();
    return this.#voter;
  }

  #onFailure(error: ClusterError): void {
    const { clock, health, logger, nodeName } = this.#deps;
    if (this.#isStopped) return;
    const isFull = error.code === 'disk-full';
    this.#cancelReopening?.();
    if (isDiskError(error)) {
      this.#cancelReopening = clock.setTimer(after(clock.now(), reopenMs), () => void this.#reopen());
    }
    if (this.#failure?.reason.code === error.code) return;
    const remedy = remedies[error.code] ?? 'check its disk, and restart it';
    logger.error(`this node no longer votes in the registry: ${remedy}`, { error });
    const message = `node ${nodeName} does not vote, because ${isFull ? 'its disk is full' : `it has failed with ${error.code}`}`;
    this.#failure = {
      reason: new ClusterError(error.code, `${message}: ${remedy}`),
      clear: health.raise({ check: 'registry', kind: 'stopped', subject: `voter ${nodeName}`, message, remedy }),
    };
    this.#changed();
  }

  /**
   * Replaces a failed voter with one that is read from the disk, as after a restart. The old one cannot resume, because
   * its memory is ahead of its disk.
   */
  async #reopen(): Promise<void> {
    const { storage } = this.#deps;
    // An `enlist` request may have reopened the voter in the meantime.
    await Promise.allSettled([this.#opening]);
    if (this.#isStopped || this.#failure === undefined) return;
    const opening = (async () => {
      // Probe first, because a checkpoint that fails halfway would use up the little free space.
      if (storage !== undefined) await probeDisk(storage.state);
      // Ignore errors: closing can only repeat the one that stopped the voter.
      await Promise.allSettled([this.#voter?.stop()]);
      return this.#openVoter();
    })();
    const previousOpening = this.#opening;
    this.#opening = opening;
    try {
      await opening;
    } catch (error) {
      this.#opening = previousOpening;
      this.#onFailure(ClusterError.from(error, 'disk-failed'));
      return;
    }
    this.#cancelBootstrap?.();
    if (this.#voter !== undefined) this.#bootstrapIfFirst(this.#voter);
  }

  #changed(): void {
    const { status } = this;
    const { log, self } = this.#voter?.machine ?? {};
    const ownEntry = log?.voters.find(({ id }) => id === self);
    // During a readmission, the list has this node's address twice: with the old id and with the new one. The old id
    // still counts towards the majority, so the readmission is complete only when the address appears once.
    this.#hasVoted ||= log?.voters.filter(({ address }) => address === ownEntry?.address).length === 1;
    if (log?.voters.length === votersMax && log.voters.some(({ address }) => this.#ownAddresses.has(address))) {
      this.#readmissionDeadline = this.#deps.clock.now() + changeMsMax;
    }
    for (const [caller, wantsStatus] of this.#callers) {
      if (status.role !== 'leader') caller.unfollowAll();
      if (wantsStatus) this.#sendStatus(caller);
    }
    this.#onChange(this.#voter?.status ?? status);
  }

  #onOwnAddress(address: string): void {
    if (this.#ownAddresses.has(address)) return;
    this.#ownAddresses.add(address);
    if (!this.#initialVoters.includes(address)) return;
    this.#startInitialVoter().catch((error: unknown) => {
      if (isDiskError(error)) this.#onFailure(error);
      else if (!this.#isStopped) {
        this.#deps.logger.error('this node is named as a voter, but cannot be one', { address, error });
      }
    });
  }

  async #startInitialVoter(): Promise<void> {
    const { announcedVoters, logger } = this.#deps;
    if (this.#initialVoters.length > 1) this.#checkStorage();
    else if (this.#voter === undefined && announcedVoters().length > 0) {
      logger.warn('the cluster has a registry already, so this node uses it and starts no second one', {
        voters: announcedVoters(),
      });
      return;
    }
    this.#bootstrapIfFirst(await this.#open());
  }

  #bootstrapIfFirst(voter: VoterDriver): void {
    const { storage } = this.#deps;
    // The log's generation is above 0 if the voter was reset after corruption. That happens only when other voters had
    // joined. They still have the registry, so a sole initial voter must not found a second one.
    if (this.#initialVoters.length === 1 && storage !== undefined && readMark(storage.state).generation > 0) return;
    if (this.#ownAddresses.has(this.#initialVoters[0] ?? '')) {
      void this.#bootstrap(voter, this.#deps.clock.now() + bootstrapWarningMs);
    }
  }

  /**
   * Bootstraps the registry, retrying until all initial voters respond, are empty and have the same voter list. Only
   * the first initial voter runs this. A voter that has lost its disk therefore never creates a second registry.
   */
  async #bootstrap(voter: VoterDriver, warnAt: number): Promise<void> {
    const { clock, announcedVoters, logger } = this.#deps;
    if (voter.isStopped || voter.machine.log.last > 0) return;
    // Returns the voter at an address, with an empty id if it is unreachable, has data, or has another voter list.
    const probeVoter = async (address: string): Promise<{ readonly id: string; readonly address: string }> => {
      const status = await fetchStatus(this.#deps, address);
      if (status instanceof ClusterError) return { id: '', address };
      const isEmpty = status.group === '' || status.group === voter.machine.self;
      return { id: isEmpty && status.voters.join() === this.#initialVoters.join() ? status.voter : '', address };
    };
    const voters = await Promise.all(this.#initialVoters.map(probeVoter));
    if (this.#isStopped) return;
    const ids = new Set(voters.map(({ id }) => id));
    if (!ids.has('') && ids.size === voters.length && announcedVoters().length === 0) {
      voter.bootstrap(voters);
      return;
    }
    const isLate = clock.now() >= warnAt;
    const missing = voters.flatMap(({ id, address }) => (id === '' ? address : []));
    if (isLate) {
      logger.warn('this voter has no data and waits for the others: all need the same list of voters', { missing });
    }
    this.#cancelBootstrap = clock.setTimer(
      after(clock.now(), bootstrapRetryMs),
      // `Infinity` suppresses further warnings.
      () => void this.#bootstrap(voter, isLate ? Infinity : warnAt),
    );
  }
}
