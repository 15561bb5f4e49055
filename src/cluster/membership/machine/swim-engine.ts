import type { MonotonicMs } from '../../../base/clock.ts';
import type { Project } from '../../../base/project.ts';
import type { Random } from '../../../base/random.ts';
import type { GossipMessage } from '../api.ts';
import { AntiEntropy } from './anti-entropy.ts';
import type { DatagramSeal } from './datagram-seal.ts';
import { MemberCatalogue } from './catalogue.ts';
import { RestartCheck } from './restart-check.ts';
import { createSwimCounts } from './counts.ts';
import { Dissemination } from './dissemination.ts';
import { PrivateSuspicions } from './private-suspicions.ts';
import type { MemberStatesOwner } from './member-states-owner.ts';
import { MemberStates } from './member-states.ts';
import { SelfState, type SwimIdentity } from './identity.ts';
import { Joiner } from './joiner.ts';
import { PeerLags } from './peer-lags.ts';
import { LastEpochs } from './last-epochs.ts';
import { LocalHealth } from './local-health.ts';
import { MemberTable } from './member-table.ts';
import { Metadata } from './metadata.ts';
import type { SwimOptions } from './swim-options.ts';
import { Outbox } from './outbox.ts';
import { WorkQueue, ContactCheck, type SwimParts } from './swim-parts.ts';
import { Prober } from './probe.ts';
import { Receiver } from './receiver.ts';
import { Reconnect } from './reconnect.ts';
import { Relay } from './relay.ts';
import { Spread } from './spread.ts';
import { WrongVerdicts } from './wrong-verdicts.ts';
import { SuspectNotices } from './suspect-notices.ts';
import { Suspicions } from './suspicion.ts';
import { TableDigests } from './table-digests.ts';
import { SwimView } from './view.ts';

/** Configuration and injected dependencies of a `SwimMachine`. */
export interface SwimSetup {
  readonly options: SwimOptions;
  readonly identity: SwimIdentity;
  /** Nodes of other projects become members only through a seed that one of them names. @defaultValue none */
  readonly project?: Project;
  readonly random: Random;
  /** Storage of member names and generations, which the nodes of a simulation can share. @defaultValue a new one */
  readonly catalogue?: MemberCatalogue;
  /**
   * Members known from the start, for simulations of a cluster that has already formed. The table must use `catalogue`,
   * and include this node as `identity` describes it.
   */
  readonly initialMembers?: MemberTable;
  /** Encrypts and decrypts datagrams. If undefined, they are sent unencrypted. */
  readonly datagramSeal?: DatagramSeal;
  /**
   * Returns true if the host name in `address` resolves to the IP address of `origin`. If undefined, addresses are
   * compared as strings.
   */
  readonly resolvesTo?: ((address: string, origin: string) => boolean) | undefined;
  /** Receives application messages. MUST NOT call the state machine. If undefined, messages are only forwarded. */
  readonly onMessage?: (message: GossipMessage) => void;
}

/** The components of one state machine for SWIM, the gossip protocol of membership. `SwimMachine` calls them. */
export interface SwimEngine {
  /** State that all components share. */
  readonly parts: SwimParts;
  readonly outbox: Outbox;
  readonly memberStates: MemberStates;
  readonly restartCheck: RestartCheck;
  readonly privateSuspicions: PrivateSuspicions;
  readonly prober: Prober;
  readonly relay: Relay;
  readonly joiner: Joiner;
  readonly metadata: Metadata;
  readonly antiEntropy: AntiEntropy;
  readonly reconnect: Reconnect;
  readonly digests: TableDigests;
  readonly receiver: Receiver;
  readonly view: SwimView;
  readonly spread: Spread;
}

/** Creates the components and wires them together. */
export function buildEngine(now: MonotonicMs, setup: SwimSetup): SwimEngine {
  const parts = buildParts(now, setup);
  let seq = setup.random.below(0x1000_0000);
  // All components draw the sequence numbers of their pings from one counter, so an ack matches only one ping.
  const pingDeps = { now, nextSeq: () => (seq += 1) };
  const outbox = new Outbox(parts);
  const reconnect = new Reconnect(parts, now);
  // `MemberStates` needs the joiner and the metadata, which need `MemberStates` in their constructors. So its callbacks
  // reach them through this object, which is filled in below.
  const lateBound: { joiner?: Joiner; metadata?: Metadata } = {};
  const restartCheck = new RestartCheck(parts, outbox, pingDeps.nextSeq);
  // A slot is a member's index in the member table, and a generation is one run of a member.
  const memberCallbacks: MemberStatesOwner = {
    onLaterOwnGeneration: (at, generation, out) => lateBound.joiner?.onLaterOwnGeneration(at, generation, out),
    isUnconfirmed: (at, slot, record, out) => restartCheck.isUnconfirmed(at, slot, record, out),
    refutesAccusations: () => lateBound.joiner?.isUp ?? false,
    findMetadata: (slot) =>
      parts.table.nameOf(slot) === parts.self.life.name ? parts.self.shownMetadata : lateBound.metadata?.find(slot),
    onJoined: (slot) => reconnect.found(parts.table.generationOf(slot).address),
    onGone: (at, slot, status) => {
      lateBound.metadata?.forget(slot);
      const { address } = parts.table.generationOf(slot);
      if (status === 'failed') reconnect.lost(at, address);
      else reconnect.found(address);
    },
  };
  const memberStates = new MemberStates(parts, memberCallbacks, now);
  const antiEntropy = new AntiEntropy(parts, memberStates, outbox, now);
  const privateSuspicions = new PrivateSuspicions(parts, memberStates);
  const prober = new Prober({ parts, memberStates, privateSuspicions, outbox, ...pingDeps });
  const relay = new Relay(parts, outbox, pingDeps.nextSeq);
  const joiner = new Joiner({ parts, memberStates, outbox, antiEntropy, ...pingDeps });
  const metadata = new Metadata(parts, memberStates, outbox);
  lateBound.joiner = joiner;
  lateBound.metadata = metadata;
  const digests = new TableDigests();
  const spread = new Spread(parts, outbox, setup.onMessage ?? (() => undefined));
  const receiver = new Receiver({
    parts,
    memberStates,
    restartCheck,
    privateSuspicions,
    outbox,
    antiEntropy,
    prober,
    relay,
    joiner,
    metadata,
    digests,
    spread,
  });
  const view = new SwimView(parts, memberStates);
  return {
    parts,
    outbox,
    memberStates,
    restartCheck,
    privateSuspicions,
    prober,
    relay,
    joiner,
    metadata,
    antiEntropy,
    reconnect,
    digests,
    receiver,
    view,
    spread,
  };
}

function buildParts(now: MonotonicMs, setup: SwimSetup): SwimParts {
  const { options, identity, random } = setup;
  const self = new SelfState(identity);
  const table = new MemberTable(setup.catalogue ?? new MemberCatalogue());
  if (setup.initialMembers === undefined) table.put(self.life, self.incarnation);
  else table.copyFrom(setup.initialMembers);
  // Each update is transmitted a fixed number of times. During its first transmissions it counts as fresh, and is
  // gossiped at a faster rate. These two values determine how many transmissions that covers.
  const freshness = { transmissionFraction: options.freshShare, transmissionsMin: options.gossipFanout * freshRounds };
  const suspicions = new Suspicions(options);
  return {
    options,
    random,
    self,
    project: setup.project ?? [],
    table,
    updateQueue: new Dissemination(options.retransmitFactor, options.gossipQueueMax, freshness),
    broadcastQueue: new Dissemination(options.retransmitFactor, spreadsMax, freshness),
    health: new LocalHealth(options.healthMax),
    suspicions,
    suspectNotices: new SuspectNotices(options, suspicions),
    workQueue: new WorkQueue(),
    contactCheck: new ContactCheck(now),
    peerLags: new PeerLags(now),
    wrongVerdicts: new WrongVerdicts(),
    lastEpochs: new LastEpochs(),
    counts: createSwimCounts(),
    datagramSeal: setup.datagramSeal,
    isSameAddress: (address, origin) => address === origin || setup.resolvesTo?.(address, origin) === true,
  };
}

/**
 * Minimum number of gossip rounds for which an update is fresh. Each round reaches `gossipFanout` members, so two are
 * enough to reach every member of a small cluster.
 */
const freshRounds = 2;
/**
 * Capacity of the queue of application messages. Even with the largest messages, a full queue takes only 150 KiB and is
 * sent within seconds.
 */
const spreadsMax = 256;
