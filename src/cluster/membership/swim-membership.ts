import { ClusterError, errorText } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { DatagramSeal } from './machine/datagram-seal.ts';
import type { KeyRing } from './machine/gossip-keys.ts';
import type { SwimEffects } from './machine/swim-effects.ts';
import { defaultLabel } from './machine/swim-options.ts';
import type { SwimMachine } from './machine/swim.ts';
import type { Links } from '../link/api.ts';
import { noMetrics } from '../../io/metrics/no-metrics.ts';
import type { ClusterWatch, DigestSource, Gossip, LinkEvidence, Member, MemberEvent, Membership } from './api.ts';
import { ForeignDatagramLog } from './foreign-datagram-log.ts';
import { Join } from './join.ts';
import { MemberNotifier } from './member-notifier.ts';
import { joinFailed } from './membership-errors.ts';
import { MembershipLoop, type MembershipLoopUser } from './membership-loop.ts';
import {
  type ResolvedSwimMembershipOptions,
  resolveSwimMembershipOptions,
  type SwimMembershipOptions,
} from './membership-options.ts';
import { PartitionWatch } from './partition-watch.ts';
import { SeedLoop, type SeedLoopUser } from './seed-loop.ts';
import { hasNoSeeds } from './seeds.ts';
import { SwimMetrics } from './swim-metrics.ts';
import { SwimPhases } from './swim-phases.ts';
import { createDatagramSeal, createSwimMachine, type SwimMembershipDeps } from './swim-setup.ts';
import { SwimStreams } from './swim-streams.ts';
import { UserGossip } from './user-gossip.ts';

/**
 * Implements `Membership` by gossip. It is the driver of the pure `SwimMachine`: it feeds the machine datagrams, timer
 * ticks and evidence from the links (the TCP connections to other members), and carries out its effects on the UDP
 * socket. `SeedLoop` contacts the seeds (the addresses at which to join), and `SwimStreams` carries probes over links
 * where UDP is blocked.
 *
 * `start` resolves when the node has caught up with the members, or after `joinTimeoutMs`, when it starts alone if
 * nobody responded. It rejects if the node is refused, or is alone despite `joinRequired`. `leave` announces the
 * departure before it stops, and `stop` does not. A stopped instance cannot be restarted.
 *
 * Listeners are never called while the machine runs, so they may call back into the membership. Calls that can change
 * the machine are followed by a flush of the queued events and by re-arming the timer.
 */
export class SwimMembership implements Membership {
  /** Health, partition and quorum. */
  readonly watch: ClusterWatch;
  /** Sends and receives small application messages. */
  readonly gossip: Gossip;
  readonly #deps: SwimMembershipDeps;
  readonly #logger: Logger;
  readonly #options: ResolvedSwimMembershipOptions;
  /** Encrypts and authenticates datagrams. Undefined in a cluster without a key. */
  readonly #datagramSeal: DatagramSeal | undefined;
  readonly #swim: SwimMachine;
  /** The effects that each call of the machine gets, to send datagrams and report changes. */
  readonly #effects: SwimEffects;
  readonly #loop: MembershipLoop;
  readonly #seedLoop: SeedLoop;
  readonly #join: Join;
  readonly #phases: SwimPhases;
  readonly #streams: SwimStreams;
  readonly #notifier: MemberNotifier;
  readonly #partition: PartitionWatch;
  /** The result of the first `start`, which later calls share. */
  #started: Promise<void> | undefined;
  #isStopped = false;
  /** Length of the last stall of the event loop. 0 once timers run on time again. */
  #lagMs = 0;

  constructor(deps: SwimMembershipDeps, options: SwimMembershipOptions) {
    const { clock, random, logger = silentLogger } = deps;
    this.#deps = deps;
    this.#logger = logger;
    this.#options = resolveSwimMembershipOptions(options);
    this.#datagramSeal = createDatagramSeal(deps, this.#options);
    const gossip = this.#createGossip();
    this.gossip = gossip;
    this.#swim = createSwimMachine(deps, this.#options, {
      onMessage: (message) => gossip.receive(message),
      ...(this.#datagramSeal === undefined ? {} : { datagramSeal: this.#datagramSeal }),
    });
    this.#phases = new SwimPhases(clock, logger, this.#options.name);
    this.#join = new Join(clock);
    this.#notifier = new MemberNotifier(clock);
    this.#partition = new PartitionWatch(clock, logger);
    this.watch = this.#createWatch();
    const times = { stallMs: this.#options.stallMs, wakeMaxMs: this.#options.swim.probePeriodMs };
    this.#loop = new MembershipLoop(clock, times, this.#createLoopCallbacks());
    const { seeds: source, seedPort: defaultPort, joinRetryMs, seedRetryMs } = this.#options;
    this.#seedLoop = new SeedLoop(
      { clock, random: random.fork('seeds') },
      { source, defaultPort, resolver: deps.resolver, joinRetryMs, seedRetryMs },
      this.#createSeedCallbacks(),
    );
    this.#notifier.listen(({ kind }) => {
      if (kind === 'left' || kind === 'failed') this.#seedLoop.onMemberRemoved();
    });
    this.#streams = new SwimStreams((from, bytes) => this.#receive(from, bytes), this.#options.swim.probePeriodMs);
    this.#effects = this.#createEffects();
  }

  get self(): Member {
    return this.#swim.view.self;
  }

  get ownEpoch(): number {
    return this.#swim.view.ownEpoch;
  }

  /** The state machine, read-only, for simulations and their checkers. */
  get swim(): Pick<SwimMachine, 'view' | 'counts' | 'phase'> {
    return this.#swim;
  }

  /** The cluster keys, for rotating them while the node runs. `undefined` in a cluster without a key. */
  get keyRing(): KeyRing | undefined {
    return this.#datagramSeal?.ring;
  }

  /** All members that are alive or suspect, including this node. */
  members(): readonly Member[] {
    return this.#swim.view.members();
  }

  findMember(name: string): Member | undefined {
    return this.#swim.view.findMember(name);
  }

  get hasOnlyOtherSeeds(): boolean {
    const { hasGuessedSeeds, isOwnSeed, seeds, address } = this.#options;
    return !hasGuessedSeeds && !isOwnSeed && !hasNoSeeds(seeds, address) && !this.#swim.isOwnSeed;
  }

  /** True if a starting node waits for a link to this member, which holds for every other member that is alive. */
  isAwaited(member: Member): boolean {
    return member.status === 'alive' && member.name !== this.self.name;
  }

  listen(listener: (event: MemberEvent) => void): Unlisten {
    return this.#notifier.listen(listener);
  }

  /** Calls the listener if this node must stop because another one took its name (`name-taken`). */
  listenError(listener: (error: ClusterError) => void): Unlisten {
    return this.#phases.listenError(listener);
  }

  /** Adds the digest of a replicated table to all acks, so that other nodes notice a missed update. */
  attachDigest(name: string, source: DigestSource): Unlisten {
    return this.#swim.attachDigest(name, source);
  }

  /** Lets probes use the links where datagrams do not get through. */
  attachStreams(links: Links): void {
    this.#streams.attach(links);
  }

  report(evidence: LinkEvidence): void {
    this.#swim.report(this.#deps.clock.now(), evidence, this.#effects);
    this.#notifier.flushLater();
    this.#loop.arm();
  }

  /**
   * Drops the datagrams of each of these members while `isIgnored` returns true for it. Replaces any earlier filter.
   */
  ignore(members: readonly Member[], isIgnored: (member: Member) => boolean): Unlisten {
    const byName = new Map(members.map((member) => [member.name, member]));
    this.#swim.ignore(({ name, epoch }) => {
      const member = byName.get(name);
      return member?.epoch === epoch && isIgnored(member);
    });
    return () => this.#swim.ignore(undefined);
  }

  /** Refutes no suspicion of this node while `isStalled` returns true. */
  deferRefutations(isStalled: () => boolean): void {
    this.#swim.deferRefutations(isStalled);
  }

  /**
   * Stops counting a member against the quorum because its process has provably ended. Naming a running member can give
   * both sides of a partition a quorum.
   */
  markEnded(node: NodeId): void {
    this.#partition.markEnded(node);
  }

  /** The highest epoch (the number of a node's run) of a name that is no longer a member, or 0. */
  findLastEpoch(name: string): number {
    return this.#swim.view.findLastEpoch(name);
  }

  /** Handles the epoch that a peer remembers for this node's name. If it is higher, this node takes one above it. */
  learnOwnEpoch(epoch: number): void {
    this.#swim.learnOwnEpoch(this.#deps.clock.now(), epoch, this.#effects);
    this.#notifier.flushLater();
    this.#loop.arm();
  }

  updateMetadata(metadata: Uint8Array): void {
    this.#swim.updateMetadata(metadata, this.#effects);
    this.#notifier.flushLater();
    this.#loop.arm();
  }

  start(): Promise<void> {
    this.#started ??= this.#start();
    return this.#started;
  }

  async leave(timeoutMs: number): Promise<void> {
    if (this.#started !== undefined && !this.#isStopped) {
      this.#seedLoop.stop();
      await this.#announceLeave(timeoutMs);
    }
    await this.stop();
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#loop.stop();
    this.#seedLoop.stop();
    this.#streams.detach();
    this.#deps.socket.listen(() => undefined);
    this.#join.end(new ClusterError('stopped', 'stopped while joining'));
    this.#phases.stop();
  }

  async #start(): Promise<void> {
    const { socket, clock } = this.#deps;
    if (this.#isStopped) throw new ClusterError('stopped', 'this membership was stopped; create another one');
    socket.listen((from, bytes) => this.#receive(from, bytes));
    this.#loop.start();
    const { seeds, address, joinTimeoutMs, joinRequired } = this.#options;
    if (hasNoSeeds(seeds, address)) {
      this.#swim.startAlone(clock.now(), this.#effects);
    } else {
      // With no addresses, this only moves the machine to the phase `joining`. The seed loop supplies the addresses.
      this.#swim.contact([], this.#effects);
      this.#seedLoop.start();
      let error = await this.#join.wait(joinTimeoutMs);
      const isAlone = this.#swim.phase !== 'up';
      if (isAlone && joinRequired) error ??= joinFailed(this.#options, this.#join.lookUpError);
      if (error !== undefined) {
        await this.stop();
        throw error;
      }
      if (isAlone) this.#beginAlone();
    }
    this.#notifier.flushLater();
    this.#loop.arm();
  }

  #beginAlone(): void {
    const { hasGuessedSeeds, joinTimeoutMs, seeds } = this.#options;
    const { lookUpError } = this.#join;
    const error = lookUpError === undefined ? undefined : errorText(lookUpError);
    const fields = { waitedMs: joinTimeoutMs, seeds: typeof seeds === 'function' ? undefined : seeds, fault: error };
    // If the program has configured no seeds, default addresses were tried, and it is normal that none responds.
    if (hasGuessedSeeds) this.#logger.info('this is the first node', fields);
    else this.#logger.warn(aloneMessage, fields);
    this.#swim.startAlone(this.#deps.clock.now(), this.#effects);
  }

  /** Resolves when enough members know that this node leaves, or after `timeoutMs`. */
  #announceLeave(timeoutMs: number): Promise<boolean> {
    const { clock } = this.#deps;
    return waitFor(clock, timeoutMs, (done) => {
      this.#phases.listen((phase) => (phase === 'left' ? done() : undefined));
      this.#swim.leave(clock.now(), this.#effects);
      this.#notifier.flushLater();
      this.#loop.arm();
    });
  }

  #receive(from: string, bytes: Uint8Array): void {
    if (this.#isStopped) return;
    this.#loop.recordDatagram();
    this.#swim.receive(this.#deps.clock.now(), from, bytes, this.#effects);
    this.#notifier.flush();
    this.#loop.arm();
    if (this.#join.isWaiting && this.#swim.hasCaughtUp) this.#join.end(undefined);
  }

  #createGossip(): UserGossip {
    return new UserGossip(this.#deps.clock, this.#logger, {
      spread: (topic, bytes) => {
        if (this.#isStopped) throw new ClusterError('stopped', 'this node has stopped');
        this.#swim.spread(topic, bytes);
        this.#loop.arm();
      },
      send: (to, topic, bytes) => this.#swim.send(to, { topic, bytes }, this.#effects),
    });
  }

  #createWatch(): ClusterWatch {
    const partition = this.#partition;
    this.#notifier.listen((event) => partition.observe(event, this.#swim.view.liveCount));
    const readHealth = (): ClusterWatch['health'] => {
      const { healthScore, isDeaf } = this.#swim.view;
      return { score: healthScore, lagMs: this.#lagMs, deaf: isDeaf };
    };
    return {
      get health() {
        return readHealth();
      },
      get partition() {
        return partition.state;
      },
      listenPartition: (listener) => partition.listen(listener),
      requireQuorum: () => partition.requireQuorum(),
    };
  }

  #createEffects(): SwimEffects {
    // Datagrams of another cluster are rejected. While this node is alone, that suggests a wrong label (the cluster's
    // name) or key. The exception is a node with default seeds and a label of its own: several projects then share the
    // default ports of one machine, and use labels to stay apart on purpose.
    const isIsolatedByLabel = this.#options.hasGuessedSeeds && this.#options.swim.label !== defaultLabel;
    const foreignDatagramLog = new ForeignDatagramLog(
      this.#deps.clock,
      this.#logger,
      () => !isIsolatedByLabel && this.#swim.view.liveCount <= 1,
    );
    return {
      refused: (from, reason) => foreignDatagramLog.refused(from, reason),
      send: (to, bytes) => {
        if (!this.#streams.captureResponse(to, bytes)) this.#deps.socket.send(to, bytes);
      },
      exchange: (to, name, bytes) => this.#streams.exchange(to, name, bytes),
      changed: (event) => this.#notifier.add(event),
      phaseChanged: (phase, error) => {
        this.#phases.change(phase, error);
        // These phases are final: the join was refused, this node has left, or a later node has taken its name.
        if (phase === 'refused' || phase === 'left' || phase === 'deposed') {
          this.#join.end(this.#phases.fault ?? new ClusterError('stopped', 'stopped while joining'));
        }
      },
    };
  }

  #createLoopCallbacks(): MembershipLoopUser {
    const swim = this.#swim;
    const metrics = new SwimMetrics(this.#deps.metrics ?? noMetrics, swim.counts);
    const { clock } = this.#deps;
    return {
      get nextAt() {
        return swim.nextAt;
      },
      tick: () => {
        swim.tick(clock.now(), this.#effects);
        this.#notifier.flush();
        metrics.update(clock.now(), swim);
      },
      stalled: (stallMs) => {
        this.#lagMs = stallMs;
        this.#logger.debug('the event loop stood still', { stallMs });
        // The machine postpones its deadlines, so that no other member is blamed for the stall.
        swim.onStall(clock.now(), stallMs);
      },
      onTime: () => {
        this.#lagMs = 0;
        swim.onTime();
      },
    };
  }

  #createSeedCallbacks(): SeedLoopUser {
    const swim = this.#swim;
    return {
      get isJoining() {
        return swim.phase === 'joining';
      },
      get isAlone() {
        return swim.view.liveCount <= 1;
      },
      contact: (addresses) => {
        swim.contact(addresses, this.#effects, !this.#options.hasGuessedSeeds);
        this.#loop.arm();
      },
      isMemberAt: (address) => swim.view.isMemberAt(address),
      lookUpFailed: (error) => {
        this.#join.recordLookUpError(error);
        this.#logger.info('seeds could not be looked up', { fault: errorText(error) });
      },
    };
  }
}

const aloneMessage =
  'no seed has answered, so this node starts alone and keeps asking: if it is not the first node, check the addresses, the label and the key';
