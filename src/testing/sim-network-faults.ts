/**
 * Fault injection for the simulated network. An edge here is the direction from one machine to another, as in a graph.
 * A dial is an attempt to open a connection, and a stream is the data of a connection.
 */
import type { ArrivalKind, DialFate, NetworkConditions } from '../io/transport/network-conditions.ts';
import { drawUnit, type Random } from '../base/random.ts';
import { duration, number, size } from '../config/kinds.ts';
import { methodOptions } from '../config/method-options.ts';
import type { Given, Resolved } from '../config/field.ts';
import type { SimHost } from './simulator-host.ts';
import type { Simulator } from './simulator.ts';

const share = number({ min: 0, max: 100 });
const delay = duration({ min: 0, hasFractions: true });

/**
 * Faults of the traffic from one machine to another. Delay and loss also apply to connections, where lost data is
 * retransmitted and therefore arrives late.
 */
const faultOptions = methodOptions({
  /** The share of the traffic that is lost. */
  lossPercent: share,
  /** Each delay is drawn between `delayMin` and `delayMax`. If they differ, datagrams can overtake each other. */
  delayMinMs: delay,
  /** The longest delay. */
  delayMaxMs: delay,
  /** This share of datagrams is delayed by another `reorder`. */
  reorderPercent: share,
  /** The further delay of a reordered datagram. */
  reorderMs: delay,
  /** The share of datagrams that arrive twice. */
  duplicatePercent: share,
  /** Longer datagrams are lost. */
  mtuBytes: size({ min: 0 }),
  /** Connections deliver chunks of 1 to this many bytes. 0 delivers each write as a whole. */
  chunkBytesMax: size({ min: 0 }),
});

/** All faults of the traffic from one machine to another. */
export interface EdgeFaults extends Required<Resolved<typeof faultOptions>> {}

/** A quiet local network: 0.2 to 1 ms delay, no losses. */
export const quietEdge: EdgeFaults = {
  lossPercent: 0,
  delayMinMs: 0.2,
  delayMaxMs: 1,
  reorderPercent: 0,
  reorderMs: 20,
  duplicatePercent: 0,
  mtuBytes: 65_507,
  chunkBytesMax: 0,
};

/** How often each fault occurred. If a count is 0, the run has not tested that fault. */
export interface FaultCounts {
  datagrams: number;
  datagramBytes: number;
  lost: number;
  cut: number;
  tooLong: number;
  duplicated: number;
  reordered: number;
  /** Chunks of connection data. `piecesHeld` counts those that a cut or a retransmission has delayed. */
  pieces: number;
  piecesHeld: number;
  /** Total bytes of connection data. */
  streamBytes: number;
  /**
   * Dials that failed: rejected by the target, left without any response, or accepted by a middlebox that forwards
   * nothing.
   */
  dialsRefused: number;
  dialsSilenced: number;
  dialsSwallowed: number;
}

/**
 * The faults of a simulated network, chosen by the seed. `MemoryNetwork` calls it for each datagram, each new
 * connection and each chunk of connection data, and tests change the faults at any time.
 *
 * A datagram can be lost, delayed, reordered or duplicated. Connection data is never lost: packet loss delays it, and a
 * cut in either direction holds it back. Each kind of fault has its own random numbers, so that changing one kind does
 * not affect the others. Machines are identified by name.
 */
export class SimFaults implements NetworkConditions {
  readonly counts: FaultCounts = {
    datagrams: 0,
    datagramBytes: 0,
    lost: 0,
    cut: 0,
    tooLong: 0,
    duplicated: 0,
    reordered: 0,
    pieces: 0,
    piecesHeld: 0,
    streamBytes: 0,
    dialsRefused: 0,
    dialsSilenced: 0,
    dialsSwallowed: 0,
  };
  readonly #simulator: Simulator;
  readonly #randomByFault: Readonly<Record<'loss' | 'delay' | 'duplicate' | 'reorder' | 'chunk' | 'stream', Random>>;
  readonly #hosts = new Map<string, SimHost>();
  readonly #edges = new Map<string, Map<string, EdgeFaults>>();
  readonly #cuts = new Map<string, Set<string>>();
  readonly #isolated = new Set<string>();
  readonly #hostsWithoutConnections = new Set<string>();
  /** The machines whose network is switched off. */
  readonly #offlineHosts = new Set<string>();
  readonly #dialOutcomes = new Map<string, DialFate>();
  /** The index of each machine's group in the current partition. */
  #groups: ReadonlyMap<string, number> = new Map();
  /** The faults of all pairs of machines that are not in `#edges`. */
  #defaultEdgeFaults: EdgeFaults = quietEdge;

  constructor(simulator: Simulator) {
    this.#simulator = simulator;
    const networkRandom = simulator.random.fork('network');
    this.#randomByFault = {
      loss: networkRandom.fork('loss'),
      delay: networkRandom.fork('delay'),
      duplicate: networkRandom.fork('duplicate'),
      reorder: networkRandom.fork('reorder'),
      chunk: networkRandom.fork('chunk'),
      stream: networkRandom.fork('stream'),
    };
  }

  /** Registers a machine, so that traffic to it is delivered through its event loop. */
  addHost(host: SimHost): void {
    this.#hosts.set(host.name, host);
  }

  /** Changes the faults between all machines that have no faults of their own. */
  setEverywhere(faults: Given<typeof faultOptions>): void {
    this.#defaultEdgeFaults = { ...this.#defaultEdgeFaults, ...faultOptions.read('faults.setEverywhere', faults) };
  }

  /** Sets the faults from one machine to another. Omitted fields keep their current values. */
  setEdge(from: string, to: string, faults: Given<typeof faultOptions>): void {
    const edges = this.#edges.get(from) ?? new Map<string, EdgeFaults>();
    edges.set(to, { ...(edges.get(to) ?? this.#defaultEdgeFaults), ...faultOptions.read('faults.setEdge', faults) });
    this.#edges.set(from, edges);
  }

  /** Removes all faults that `setEdge` set. */
  clearEdges(): void {
    this.#edges.clear();
  }

  /** Blocks all traffic from one machine to another. The other direction still works. */
  cut(from: string, to: string): void {
    const cuts = this.#cuts.get(from) ?? new Set<string>();
    this.#cuts.set(from, cuts.add(to));
  }

  /**
   * Blocks all traffic between groups of machines. Machines in no group reach all others. Replaces an earlier
   * partition.
   */
  partition(...groups: readonly (readonly string[])[]): void {
    this.#groups = new Map(groups.flatMap((group, index) => group.map((host) => [host, index])));
  }

  /** Cuts a machine off from all others, in both directions. */
  isolate(host: string): void {
    this.#isolated.add(host);
  }

  /** Blocks the connections of a machine, in both directions. Its datagrams still pass. */
  cutStreams(host: string): void {
    this.#hostsWithoutConnections.add(host);
  }

  /** Ends all cuts, partitions and isolations. */
  heal(): void {
    this.#cuts.clear();
    this.#isolated.clear();
    this.#hostsWithoutConnections.clear();
    this.#groups = new Map();
  }

  /** Sets what happens to new connections to a machine. */
  setDialFate(host: string, fate: DialFate): void {
    this.#dialOutcomes.set(host, fate);
  }

  /** Switches a machine's network off or on. `heal` does not change it. */
  setDark(host: string, dark: boolean): void {
    if (dark) this.#offlineHosts.add(host);
    else this.#offlineHosts.delete(host);
  }

  /** Returns the delay of a datagram, or `undefined` if it is lost. */
  datagramDelayMs(from: string, to: string, lengthBytes: number): number | undefined {
    const { counts } = this;
    counts.datagrams += 1;
    counts.datagramBytes += lengthBytes;
    // Mixes the length into the run's fingerprint, the hash that detects nondeterminism.
    this.#simulator.mark(lengthBytes);
    const faults = this.#faultsBetween(from, to);
    if (lengthBytes > faults.mtuBytes) counts.tooLong += 1;
    else if (this.#isCut(from, to)) counts.cut += 1;
    else if (happens(this.#randomByFault.loss, faults.lossPercent)) counts.lost += 1;
    else return this.#drawDelayMs(from, faults) + this.#drawReorderDelayMs(faults);
    return undefined;
  }

  /** Returns the delay of a second copy of a datagram, or `undefined` if it is not duplicated. */
  duplicateDelayMs(from: string, to: string): number | undefined {
    const faults = this.#faultsBetween(from, to);
    if (!happens(this.#randomByFault.duplicate, faults.duplicatePercent) || this.#isCut(from, to)) return undefined;
    this.counts.duplicated += 1;
    return this.#drawDelayMs(from, faults);
  }

  /** Decides what happens to a dial. `open` means that no fault is injected. */
  dialFate(from: string, to: string): DialFate {
    const fate = this.#dialOutcomes.get(to) ?? 'open';
    if (from === to || fate === 'open') return 'open';
    if (fate === 'refuse') this.counts.dialsRefused += 1;
    else if (fate === 'silence') this.counts.dialsSilenced += 1;
    else this.counts.dialsSwallowed += 1;
    return fate;
  }

  /** Returns how many of the bytes that wait on a connection form the next chunk. */
  chunkBytes(from: string, to: string, waitingBytes: number): number {
    const { chunkBytesMax } = this.#faultsBetween(from, to);
    const sizeBytes =
      chunkBytesMax === 0 ? waitingBytes : 1 + this.#randomByFault.chunk.below(Math.min(chunkBytesMax, waitingBytes));
    this.counts.streamBytes += sizeBytes;
    return sizeBytes;
  }

  /** Returns the delay of a chunk including retransmissions, or `undefined` while the connection is blocked. */
  streamDelayMs(from: string, to: string): number | undefined {
    this.counts.pieces += 1;
    const faults = this.#faultsBetween(from, to);
    const reverseFaults = this.#faultsBetween(to, from);
    // Data counts as delivered when its acknowledgement is back, so a fault in either direction delays a connection.
    const deliveredPercent = ((100 - faults.lossPercent) * (100 - reverseFaults.lossPercent)) / 100;
    const isBlocked = from !== to && (this.#hostsWithoutConnections.has(from) || this.#hostsWithoutConnections.has(to));
    if (isBlocked || this.#isCut(from, to) || this.#isCut(to, from) || deliveredPercent === 0) {
      this.counts.piecesHeld += 1;
      return undefined;
    }
    let delayMs = this.#drawDelayMs(from, faults);
    for (let resendMs = resendMinMs; happens(this.#randomByFault.stream, 100 - deliveredPercent); resendMs *= 2) {
      delayMs += resendMs;
      if (resendMs >= resendMaxMs) break;
    }
    if (delayMs >= resendMinMs) this.counts.piecesHeld += 1;
    return delayMs;
  }

  /** Delivers a network event through the event loop of the receiving machine. */
  arrive(host: string, kind: ArrivalKind, run: () => void): void {
    const loop = this.#hosts.get(host);
    if (loop === undefined) run();
    else loop.arrive(kind, run);
  }

  #faultsBetween(from: string, to: string): EdgeFaults {
    if (this.#edges.size === 0) return this.#defaultEdgeFaults;
    return this.#edges.get(from)?.get(to) ?? this.#defaultEdgeFaults;
  }

  #isCut(from: string, to: string): boolean {
    if (this.#offlineHosts.size > 0 && (this.#offlineHosts.has(from) || this.#offlineHosts.has(to))) return true;
    if (from === to) return false;
    if (this.#isolated.size > 0 && (this.#isolated.has(from) || this.#isolated.has(to))) return true;
    if (this.#cuts.size > 0 && this.#cuts.get(from)?.has(to) === true) return true;
    if (this.#groups.size === 0) return false;
    const fromGroup = this.#groups.get(from);
    const toGroup = this.#groups.get(to);
    return fromGroup !== undefined && toGroup !== undefined && fromGroup !== toGroup;
  }

  #drawDelayMs(from: string, faults: EdgeFaults): number {
    const senderDelayMs = this.#hosts.get(from)?.ioDelayMs ?? 0;
    const spreadMs = faults.delayMaxMs - faults.delayMinMs;
    return senderDelayMs + faults.delayMinMs + (spreadMs > 0 ? drawUnit(this.#randomByFault.delay) * spreadMs : 0);
  }

  #drawReorderDelayMs(faults: EdgeFaults): number {
    if (!happens(this.#randomByFault.reorder, faults.reorderPercent)) return 0;
    this.counts.reordered += 1;
    return faults.reorderMs;
  }
}

/** Initial retransmission timeout of a connection. It doubles up to `resendMaxMs` (RFC 6298, Linux). */
const resendMinMs = 200;
const resendMaxMs = 12_800;

function happens(random: Random, percent: number): boolean {
  return percent > 0 && drawUnit(random) * 100 < percent;
}
