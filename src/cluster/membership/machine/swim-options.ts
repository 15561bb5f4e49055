/**
 * The parameters of SWIM, the gossip protocol that determines which nodes are members. Each node periodically probes
 * one member with a ping. Without an ack, other members (relays) ping it too, and send a nack if they also get none.
 * The member then becomes suspect, and is declared failed (the verdict) unless it refutes the suspicion in time. `n` is
 * the number of members.
 */
import { ClusterError } from '../../../base/errors.ts';

/** The cluster label if none is configured. */
export const defaultLabel = 'scalebus';

/**
 * All parameters of the protocol. The defaults fit one data centre (`lan`); `swim-profiles.ts` derives the others.
 * Lifeguard (Dadgar, Phillips, Currey, 2018) extends SWIM to reduce false failure reports. Each of its additions, and
 * of ours, has a switch, so that the configurations of the papers can be measured.
 */
export interface SwimOptions {
  /**
   * Time between two probes. A higher value lowers idle traffic in proportion and finds failures later by as much.
   * @defaultValue 1000 (SWIM on a LAN)
   */
  readonly probePeriodMs: number;
  /**
   * Longest wait for a direct ack before indirect probes begin. The adaptive timeout never exceeds it. A lower value
   * causes more indirect probes, a higher one leaves them less time. At most half a period, so that a nack still
   * arrives in time (see `nackShare`).
   * @defaultValue 500
   */
  readonly pingTimeoutMs: number;
  /** Shortest adaptive timeout. Below it, a short delay of the process looks like a lost packet. @defaultValue 50 */
  readonly pingTimeoutMinMs: number;
  /**
   * Derives the ping timeout from measured round trips: 1.5 times the 99th percentile of the last 100. False uses
   * `pingTimeoutMs`.
   * @defaultValue true
   */
  readonly adaptiveTimeout: boolean;
  /**
   * Number of relays that ping a silent member for this node. Each one costs more messages per missed ping.
   * @defaultValue 3 (SWIM's k)
   */
  readonly indirectProbes: number;
  /**
   * Number of relays for a member that is already suspect, since its first accuser has already used `indirectProbes`
   * relays. Never more than `indirectProbes`. A higher value costs three more messages for each of about `dogpileNodes`
   * probes; 0 leaves only the direct ping to confirm a suspicion.
   * @defaultValue 1
   */
  readonly suspectIndirectProbes: number;
  /**
   * Delay after which a relay without a response sends a nack, as a fraction of the ping timeout.
   * @defaultValue 0.8 (Lifeguard, section IV-A)
   */
  readonly nackShare: number;
  /**
   * Also pings over TCP when a datagram gets no response. Costs one connection per missed ping.
   * @defaultValue true
   */
  readonly streamPing: boolean;

  /**
   * A suspicion lasts at least alpha * log10(n) periods. A higher value removes members later and forgives longer
   * silence.
   * @defaultValue 2 (SWIM and Lifeguard use 5)
   */
  readonly suspicionAlpha: number;
  /** A suspicion lasts at most beta times its minimum. 1 makes the length fixed (plain SWIM). @defaultValue 6 */
  readonly suspicionBeta: number;
  /**
   * Further members that must suspect the same member until the suspicion has its minimum length. Independent of
   * alpha.
   * @defaultValue 3
   */
  readonly suspicionConfirmations: number;
  /**
   * Minimum length of a suspicion, whatever alpha and n give. With the default, a node that stalls for five seconds
   * is not removed, because the probe that notices it takes another period.
   * @defaultValue 4200
   */
  readonly suspicionMinMs: number;
  /** Length of a suspicion after two members, or the only other one, saw the machine refuse connections. @defaultValue 500 */
  readonly suspicionRefusedMs: number;

  /**
   * Highest local health score (Lifeguard's S). The score rises with signs that this node itself is slow or cut off,
   * and a node with score s waits s + 1 times as long before it suspects others. 0 switches this off.
   * @defaultValue 8
   */
  readonly healthMax: number;
  /**
   * Multiplies probe period and timeout by the local health score plus one (Lifeguard's local-health-aware probe).
   * @defaultValue true
   */
  readonly healthScalesProbes: boolean;
  /**
   * Also keeps the longer period after an acknowledged probe (the paper's rule). False returns to the normal period
   * after an ack, so that a node recovers one step per period.
   * @defaultValue false
   */
  readonly healthScalesAnswered: boolean;
  /**
   * Lowers this node's health for a failed probe only if a relay's nack is missing too. False always lowers it (the
   * paper's rule).
   * @defaultValue true
   */
  readonly healthTrustsNacks: boolean;
  /**
   * Notifies a member that it is suspected or considered failed, with any message to it (Lifeguard's buddy system).
   * @defaultValue true
   */
  readonly buddy: boolean;
  /**
   * Every second probe goes to the next member on a ring of all members, so that no member stays unprobed for long.
   * False chooses all targets at random.
   * @defaultValue true
   */
  readonly ringProbes: boolean;
  /**
   * Probes a newly suspected member next instead of waiting for its turn. Before the verdict, the member is also
   * notified of the suspicion repeatedly (with `buddy`), and sends its refutation directly to the notifying node.
   * @defaultValue true
   */
  readonly dogpile: boolean;
  /**
   * Expected number of nodes that probe a new suspect early (`dogpile`). More bring no further confirmations.
   * @defaultValue 16
   */
  readonly dogpileNodes: number;
  /**
   * Treats another node's report that a member failed as an accusation that needs confirmation. False accepts it
   * immediately (SWIM).
   * @defaultValue true
   */
  readonly confirmDeath: boolean;
  /**
   * Before a restarted member replaces one that is still alive, pings the new process at its address to verify the
   * report.
   * @defaultValue true
   */
  readonly proveClaims: boolean;
  /**
   * Gives a member the longest suspicion for ten minutes after it was declared failed by mistake and came back.
   * @defaultValue true
   */
  readonly patientAfterReturn: boolean;
  /**
   * Limit for the suspicion of `patientAfterReturn`, once others have confirmed it. A member that is away for longer is
   * removed each time. Failover of its data waits this long.
   * @defaultValue 3600000: no limit
   */
  readonly patientMaxMs: number;
  /**
   * Extends suspicions while nothing at all is received from two or more peers, because this node's own network is then
   * the likely cause.
   * @defaultValue true
   */
  readonly holdWhenDeaf: boolean;

  /** Time between two gossip rounds. There are rounds only while there are updates. @defaultValue 200 */
  readonly gossipPeriodMs: number;
  /** Members that get updates in each round. @defaultValue 3 */
  readonly gossipFanout: number;
  /**
   * Each update is sent this many times log10(n + 1), rounded up. A higher value reaches more members at first
   * and costs more messages.
   * @defaultValue 4
   */
  readonly retransmitFactor: number;
  /**
   * Replaces `retransmitFactor` for an update that only confirms an open suspicion. It needs fewer transmissions,
   * because the members already know of the suspicion. Values above `retransmitFactor` have no effect. A higher value
   * costs messages, a lower one removes members later in large clusters.
   * @defaultValue 2
   */
  readonly confirmationFactor: number;
  /**
   * Fraction of an update's transmissions during which it counts as fresh. It is fresh for at least two rounds. Only a
   * fresh update starts a round each `gossipPeriodMs`; later transmissions travel with probes and with one round per
   * `probePeriodMs`. A higher value costs messages, mostly to members that already have the update; a lower one slows
   * updates down where datagrams are lost. 1 treats all transmissions alike.
   * @defaultValue 0.5
   */
  readonly freshShare: number;
  /**
   * Capacity of the queue of updates. When it is full, the update sent most often is dropped first. @defaultValue 4096
   */
  readonly gossipQueueMax: number;
  /** How long a failed member still gets gossip, so that it can refute its failure. @defaultValue 30000 */
  readonly gossipToFailedMs: number;

  /** Compares member tables with each acknowledgement and requests what differs. @defaultValue true */
  readonly digestSync: boolean;
  /** Shortest time between two requests for differences, while they bring updates. @defaultValue 200 */
  readonly syncPeriodMs: number;
  /** Maximum number of datagrams in the response to one request for differences. @defaultValue 8 */
  readonly syncPacketsMax: number;
  /** Maximum datagrams per second that a node sends in response to requests for differences. @defaultValue 400 */
  readonly syncPacketsPerSecond: number;

  /** How long a failed or left member is remembered, so that an old update does not bring it back. @defaultValue 3600000 */
  readonly tombstoneMs: number;
  /** Mean time between two attempts of the whole cluster to reach a lost member. @defaultValue 1000 */
  readonly reconnectPeriodMs: number;
  /** Addresses of lost members that are still tried after their tombstones were removed. @defaultValue 64 */
  readonly reconnectMax: number;
  /**
   * Maximum number of members, including this node and the lost ones. Updates about further members are dropped and
   * counted.
   * @defaultValue 20000
   */
  readonly membersMax: number;
  /**
   * How long another node with this node's name may take to respond before it counts as silent.
   * @defaultValue 1000
   */
  readonly nameCheckMs: number;

  /** Clusters with different labels never merge, even on one network. @defaultValue "scalebus" */
  readonly label: string;
  /** Largest datagram in bytes. Lower it where a tunnel needs part of each packet. @defaultValue 1400 */
  readonly datagramMaxBytes: number;
}

/** Fills in defaults and checks the rest. Throws `invalid-options` with the name of the option. */
export function resolveSwimOptions(overrides: Partial<SwimOptions> = {}): SwimOptions {
  const options: SwimOptions = { ...defaults, ...overrides };
  for (const [name, lowest, highest] of ranges) {
    const value = options[name];
    if (typeof value !== 'number' || !(value >= lowest && value <= highest)) {
      throw new ClusterError('invalid-options', `${name} is ${String(value)}; it must be ${lowest} to ${highest}`);
    }
  }
  if (options.pingTimeoutMs * (1 + options.nackShare) > options.probePeriodMs) {
    throw new ClusterError(
      'invalid-options',
      `pingTimeoutMs ${options.pingTimeoutMs} leaves no time for a nack in a period of ${options.probePeriodMs} ms`,
    );
  }
  if (options.label === '' || options.label.length > 255) {
    throw new ClusterError('invalid-options', 'label must have 1 to 255 characters');
  }
  return options;
}

const defaults: SwimOptions = {
  probePeriodMs: 1000,
  pingTimeoutMs: 500,
  pingTimeoutMinMs: 50,
  adaptiveTimeout: true,
  indirectProbes: 3,
  suspectIndirectProbes: 1,
  nackShare: 0.8,
  streamPing: true,
  suspicionAlpha: 2,
  suspicionBeta: 6,
  suspicionConfirmations: 3,
  suspicionMinMs: 4200,
  suspicionRefusedMs: 500,
  healthMax: 8,
  healthScalesProbes: true,
  healthScalesAnswered: false,
  healthTrustsNacks: true,
  buddy: true,
  ringProbes: true,
  dogpile: true,
  dogpileNodes: 16,
  confirmDeath: true,
  proveClaims: true,
  patientAfterReturn: true,
  patientMaxMs: 3_600_000,
  holdWhenDeaf: true,
  gossipPeriodMs: 200,
  gossipFanout: 3,
  retransmitFactor: 4,
  confirmationFactor: 2,
  freshShare: 0.5,
  gossipQueueMax: 4096,
  gossipToFailedMs: 30_000,
  digestSync: true,
  syncPeriodMs: 200,
  syncPacketsMax: 8,
  syncPacketsPerSecond: 400,
  tombstoneMs: 3_600_000,
  reconnectPeriodMs: 1000,
  reconnectMax: 64,
  membersMax: 20_000,
  nameCheckMs: 1000,
  label: defaultLabel,
  datagramMaxBytes: 1400,
};

type NumberOption = {
  [Name in keyof SwimOptions]: SwimOptions[Name] extends number ? Name : never;
}[keyof SwimOptions];

/** Valid ranges as [option, min, max]. The maximum limits what one mistake can cost; no real setup comes near it. */
const ranges: readonly (readonly [NumberOption, number, number])[] = [
  ['probePeriodMs', 10, 600_000],
  ['pingTimeoutMs', 1, 300_000],
  ['pingTimeoutMinMs', 1, 300_000],
  ['indirectProbes', 0, 16],
  ['suspectIndirectProbes', 0, 16],
  ['nackShare', 0.1, 1],
  ['suspicionAlpha', 0, 100],
  ['suspicionBeta', 1, 100],
  ['suspicionConfirmations', 0, 32],
  ['suspicionMinMs', 0, 3_600_000],
  ['suspicionRefusedMs', 0, 3_600_000],
  ['patientMaxMs', 0, 3_600_000],
  ['healthMax', 0, 64],
  ['dogpileNodes', 0, 1_000_000],
  ['gossipPeriodMs', 5, 60_000],
  ['gossipFanout', 1, 64],
  ['retransmitFactor', 1, 64],
  ['confirmationFactor', 1, 64],
  ['freshShare', 0, 1],
  ['gossipQueueMax', 16, 1_000_000],
  ['gossipToFailedMs', 0, 86_400_000],
  ['syncPeriodMs', 10, 600_000],
  ['syncPacketsMax', 1, 64],
  ['syncPacketsPerSecond', 1, 100_000],
  ['tombstoneMs', 1000, 31_536_000_000],
  ['reconnectPeriodMs', 100, 86_400_000],
  ['reconnectMax', 0, 4096],
  ['membersMax', 2, 1_000_000],
  ['nameCheckMs', 1, 60_000],
  ['datagramMaxBytes', 512, 1400],
];
