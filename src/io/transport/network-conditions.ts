/**
 * The result of an attempt to connect. `open`: it proceeds normally. `refuse`: the host rejects it. `silence`: there is
 * no response, so it times out. `swallow`: a middlebox accepts the connection, but forwards no bytes.
 */
export type DialFate = 'open' | 'refuse' | 'silence' | 'swallow';

/** The kind of traffic that arrives at a host. A busy host may drop datagrams, but queues the bytes of a stream. */
export type ArrivalKind = 'datagram' | 'stream';

/**
 * Delays and faults of a network in memory. Hosts are named as in addresses. Each method is called at the moment of
 * sending, for one direction between two hosts. Without conditions everything arrives in the next turn.
 */
export interface NetworkConditions {
  /** Time until a datagram arrives; `undefined` when it is lost. */
  datagramDelayMs(from: string, to: string, lengthBytes: number): number | undefined;
  /** Time until a second copy of that datagram arrives; `undefined` when there is none. */
  duplicateDelayMs(from: string, to: string): number | undefined;
  dialFate(from: string, to: string): DialFate;
  /** Size of the next chunk of a stream, at most `waitingBytes`. */
  chunkBytes(from: string, to: string, waitingBytes: number): number;
  /**
   * Time until a chunk of a stream arrives, including retransmissions. `undefined` means that nothing gets through now,
   * and the sender retries later.
   */
  streamDelayMs(from: string, to: string): number | undefined;
  /**
   * Calls `run` when the host processes what arrived: now, when it is free again, or never. Streams keep their order.
   */
  arrive(host: string, kind: ArrivalKind, run: () => void): void;
}
