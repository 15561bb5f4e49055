import { findAddress } from '../../base/address.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import { memberMetadataBytesMax, wireVersion, wireVersionMin } from '../../base/limits.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { drawEpoch, hasEpochAbove } from './machine/identity.ts';
import { LastEpochs } from './machine/last-epochs.ts';
import { KeyRing } from './machine/gossip-keys.ts';
import { TableDigests } from './machine/table-digests.ts';
import type {
  ClusterWatch,
  DigestSource,
  Gossip,
  LinkEvidence,
  Member,
  MemberEvent,
  Membership,
  MemberStatus,
} from './api.ts';
import { MemberNotifier } from './member-notifier.ts';
import { PartitionWatch } from './partition-watch.ts';

/** One node of the list. */
export interface StaticNode {
  readonly name: string;
  /** `host:port`. */
  readonly address: string;
}

export interface StaticMembershipDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger?: Logger;
}

/** The members, as configured. */
export interface StaticMembershipOptions {
  readonly name: string;
  readonly address: string;
  /** All nodes of the cluster. This node may be among them. */
  readonly nodes: readonly StaticNode[];
  /** @defaultValue taken from the clock */
  readonly epoch?: number;
  readonly metadata?: Uint8Array;
  /** Cluster keys for the links. Nothing is encrypted here. @defaultValue none */
  readonly keys?: readonly Uint8Array[];
  /** Time as a suspect after which a member counts as failed and its state is dropped. @defaultValue 4500 */
  readonly failAfterMs?: number;
  /**
   * Replaces `failAfterMs` for a suspect whose port refuses connections. If it is only reachable through another node
   * (a relay), that link must be established in this time.
   * @defaultValue 1000
   */
  readonly refusedFailAfterMs?: number;
}

/**
 * Default of `failAfterMs`. Together with detecting a silent link and failing over the data, it stays within 10 s. A
 * lower value would turn a short pause into a failure.
 */
const defaultFailAfterMs = 4500;
/**
 * Default of `refusedFailAfterMs`. It is short, because a suspect on whose port nothing listens has probably exited.
 */
const defaultRefusedFailAfterMs = 1000;
/**
 * A suspicion is counted down in steps of this length. A stall of this process delays only one timer, so it uses up one
 * step instead of the whole suspicion.
 */
const stepMs = 250;

/** Epoch of a member that no link has reached yet. Links dial such a member by name and address. */
export const unknownEpoch = 0;

/**
 * Membership by a fixed list, for clusters that never change and networks that gossip cannot pass. It sends nothing
 * itself, and relies on the evidence that the links (the TCP connections to the other members) pass to `report`. An
 * epoch identifies one run of a node, and is higher for each later one.
 *
 * All listed nodes are members from the start, `suspect` and with `unknownEpoch`. A link that reaches one makes it
 * `alive`, and the end or silence of that link makes it `suspect`. After `failAfterMs` more, that epoch is reported as
 * `failed`, and the member is again `suspect` with `unknownEpoch`. A member is therefore never removed from the list.
 *
 * Metadata and the digests of shared tables are not exchanged, and there is no user gossip. Those tables are repaired
 * over links alone.
 */
export class StaticMembership implements Membership {
  /** Health, partition and quorum. */
  readonly watch: ClusterWatch;
  /** Not available: `spread` throws `invalid-options`, `send` returns false, and listeners get nothing. */
  readonly gossip: Gossip = noGossip;
  /** The configured keys, for rotating them while the node runs. `undefined` in a cluster without a key. */
  readonly keyRing: KeyRing | undefined;
  readonly #clock: Clock;
  readonly #notifier: MemberNotifier;
  readonly #partition: PartitionWatch;
  readonly #digests = new TableDigests();
  readonly #members = new Map<string, Member>();
  /** The countdown to `failed` of each suspect with a known epoch. */
  readonly #failTimers = new Map<string, { readonly leftMs: number; readonly cancel: CancelTimer }>();
  readonly #failAfterMs: number;
  readonly #refusedFailAfterMs: number;
  readonly #lastEpochs = new LastEpochs();
  readonly #random: Random;
  #self: Member;
  #stopped = false;

  constructor(deps: StaticMembershipDeps, options: StaticMembershipOptions) {
    const { clock, random } = deps;
    const { name, address, metadata } = options;
    if (findAddress(address) === undefined) {
      throw new ClusterError('invalid-options', `${address} of ${name} is not host:port`);
    }
    this.#clock = clock;
    this.#failAfterMs = options.failAfterMs ?? defaultFailAfterMs;
    this.#refusedFailAfterMs = options.refusedFailAfterMs ?? defaultRefusedFailAfterMs;
    this.#random = random.fork('epoch');
    this.keyRing = options.keys === undefined || options.keys.length === 0 ? undefined : new KeyRing(options.keys);
    this.#notifier = new MemberNotifier(clock);
    const epoch = options.epoch ?? drawEpoch(clock.wallMs(), 0, this.#random);
    const status: MemberStatus = 'alive';
    this.#self = { ...newMember(name, address), epoch, status, metadata: metadata?.slice() ?? emptyBytes };
    this.#members.set(name, this.#self);
    for (const node of options.nodes) {
      if (node.name !== name) this.#members.set(node.name, newMember(node.name, node.address));
    }
    const others = this.members().filter((member) => member.name !== name);
    const partition = new PartitionWatch(clock, deps.logger ?? silentLogger, others);
    this.#partition = partition;
    this.#notifier.listen((event) => {
      // A failed member rejoins the list with an unknown epoch, which must not count as its return.
      if (isReached(event.member)) partition.observe(event, this.members().filter(isReached).length);
    });
    this.watch = {
      health: { score: 0, lagMs: 0, deaf: false },
      get partition() {
        return partition.state;
      },
      listenPartition: (listener) => partition.listen(listener),
      requireQuorum: () => partition.requireQuorum(),
    };
  }

  get self(): Member {
    return this.#self;
  }

  members(): readonly Member[] {
    return [...this.#members.values()];
  }

  findMember(name: string): Member | undefined {
    return this.#members.get(name);
  }

  listen(listener: (event: MemberEvent) => void): Unlisten {
    return this.#notifier.listen(listener);
  }

  /** True if a starting node waits for a link to this member, which holds for every other member. */
  isAwaited(member: Member): boolean {
    return member.name !== this.#self.name;
  }

  attachDigest(name: string, source: DigestSource): Unlisten {
    return this.#digests.attach(name, source);
  }

  report(evidence: LinkEvidence): void {
    const { name, epoch } = evidence.node;
    const member = this.#members.get(name);
    if (this.#stopped || member === undefined || member === this.#self) return;
    // `heard`: a link received traffic from the member.
    if (evidence.kind === 'heard') this.#markAlive(member, epoch);
    // The end of a link to an earlier epoch says nothing about the current one.
    else if (epoch === member.epoch && epoch !== unknownEpoch) this.#suspect(member, evidence.kind);
    this.#notifier.flushLater();
  }

  /**
   * Stops counting a member against the quorum because its process has provably ended. Naming a running member can give
   * both sides of a partition a quorum.
   */
  markEnded(node: NodeId): void {
    this.#partition.markEnded(node);
  }

  findLastEpoch(name: string): number {
    return this.#lastEpochs.find(name);
  }

  /** Takes an epoch above one that a peer remembers for this name, unless the current one is at least as high. */
  learnOwnEpoch(epoch: number): void {
    if (this.#stopped || epoch <= this.#self.epoch || !hasEpochAbove(epoch)) return;
    this.#self = { ...this.#self, epoch: drawEpoch(0, epoch, this.#random) };
    this.#applyAndQueueEvent('updated', this.#self);
    this.#notifier.flushLater();
  }

  /** Never calls the listener, because a fixed list does not detect another node with this node's name. */
  listenError(): Unlisten {
    return () => undefined;
  }

  /** Does nothing: there are no datagrams to carry. */
  attachStreams(): void {
    return undefined;
  }

  updateMetadata(metadata: Uint8Array): void {
    if (metadata.length > memberMetadataBytesMax) {
      throw new ClusterError('too-large', `metadata has ${metadata.length} bytes; at most ${memberMetadataBytesMax}`);
    }
    const incarnation = this.#self.incarnation + 1;
    this.#self = { ...this.#self, metadata: metadata.slice(), incarnation };
    this.#applyAndQueueEvent('updated', this.#self);
    this.#notifier.flushLater();
  }

  async start(): Promise<void> {
    if (this.#stopped) throw new ClusterError('stopped', 'this membership was stopped; create another one');
  }

  async leave(_timeoutMs: number): Promise<void> {
    await this.stop();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    for (const { cancel } of this.#failTimers.values()) cancel();
    this.#failTimers.clear();
  }

  #markAlive(member: Member, epoch: number): void {
    if (epoch < member.epoch) return;
    this.#lastEpochs.record(member.name, epoch);
    this.#failTimers.get(member.name)?.cancel();
    this.#failTimers.delete(member.name);
    // A higher epoch means that the member is reached for the first time, or has restarted. After a restart, its
    // previous run is reported as failed.
    if (epoch > member.epoch) {
      if (member.epoch !== unknownEpoch) this.#applyAndQueueEvent('failed', { ...member, status: 'failed' });
      this.#applyAndQueueEvent('joined', { ...member, epoch, status: 'alive' });
    } else if (member.status !== 'alive') {
      this.#applyAndQueueEvent('alive', { ...member, status: 'alive' });
    }
  }

  #suspect(member: Member, kind: LinkEvidence['kind']): void {
    const countdown = this.#failTimers.get(member.name);
    // A refused dial shortens only an existing suspicion. A live member may have a relayed link, with a firewall
    // refusing the direct one.
    const hasProbablyExited = kind === 'refused' && countdown !== undefined;
    const leftMs = hasProbablyExited ? this.#refusedFailAfterMs : this.#failAfterMs;
    if (countdown === undefined) this.#applyAndQueueEvent('suspect', { ...member, status: 'suspect' });
    else if (countdown.leftMs <= leftMs) return;
    countdown?.cancel();
    this.#countDown(member, leftMs);
  }

  #countDown(member: Member, leftMs: number): void {
    const cancel = this.#clock.setTimer(after(this.#clock.now(), Math.min(leftMs, stepMs)), () => {
      if (leftMs > stepMs) {
        this.#countDown(member, leftMs - stepMs);
        return;
      }
      this.#failTimers.delete(member.name);
      this.#applyAndQueueEvent('failed', { ...member, status: 'failed' });
      this.#applyAndQueueEvent('joined', { ...member, epoch: unknownEpoch, status: 'suspect' });
      this.#notifier.flush();
    });
    this.#failTimers.set(member.name, { leftMs, cancel });
  }

  #applyAndQueueEvent(kind: MemberEvent['kind'], member: Member): void {
    if (kind !== 'failed') this.#members.set(member.name, member);
    this.#notifier.add({ kind, member });
  }
}

const noGossip: Gossip = {
  spread: () => {
    throw new ClusterError(
      'invalid-options',
      'membership by a list of nodes has no gossip; publish on the bus instead',
    );
  },
  send: () => false,
  listen: () => () => undefined,
};

function isReached({ epoch }: Member): boolean {
  return epoch !== unknownEpoch;
}

function newMember(name: string, address: string): Member {
  return {
    name,
    epoch: unknownEpoch,
    address,
    status: 'suspect',
    incarnation: 0,
    wireMin: wireVersionMin,
    wireMax: wireVersion,
    metadata: undefined,
  };
}
