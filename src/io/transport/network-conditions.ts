/** The result of an attempt to connect. `swallow`: something in between accepts the connection, but passes no bytes on. */
export type DialFate = 'open' | 'refuse' | 'silence' | 'swallow';

/** What arrives at a host. A busy host may drop datagrams; bytes of a stream wait. */
export type ArrivalKind = 'datagram' | 'stream';

/**
 * Delays and faults of a network in memory. Hosts are named as in addresses. Each method is called at the moment of sending, for one
 * direction between two hosts. Without conditions everything arrives in the next turn.
 */
export interface NetworkConditions {
  /** Time until a datagram arrives; `undefined` when it is lost. */
  datagramDelayMs(from: string, to: string, lengthBytes: number): number | undefined;
  /** Time until a second copy of that datagram arrives; `undefined` when there is none. */
  duplicateDelayMs(from: string, to: string): number | undefined;
  dialFate(from: string, to: string): DialFate;
  /** Size of the next piece of a stream, at most `waitingBytes`. */
  chunkBytes(from: string, to: string, waitingBytes: number): number;
  /** Time until a piece of a stream arrives, including retransmissions; `undefined`: nothing gets through now, try again later. */
  streamDelayMs(from: string, to: string): number | undefined;
  /** Calls `run` when the host processes what arrived: now, when it is free again, or never. Streams keep their order. */
  arrive(host: string, kind: ArrivalKind, run: () => void): void;
}
