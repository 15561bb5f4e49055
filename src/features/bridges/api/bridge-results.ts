/**
 * A message of a batch that the external server did not accept. A bridge's connector returns these from `send`.
 * Messages with the same key keep their order, and the dead letters are a stream for those that the bridge stops
 * retrying.
 */
export interface BridgeFailure {
  /** The position of the message in the batch. */
  readonly index: number;
  /**
   * How the bridge handles the failure.
   * - `retry`: the message is sent again after a delay, and its key waits. Later messages of this key in the batch
   *   SHOULD fail too.
   * - `refused` and `too-large`: the message goes to the dead letters.
   * - `unclear`: either the message or the server may have caused the error. Set it for all messages of the failed
   *   request. The bridge sends them again in halves, and dead-letters one only if others succeed.
   * - `wait`: the part of the server that holds the key is down. Like `retry`, but it uses no attempt, even if other
   *   messages succeed. Name that part in `reason`: of the keys with the same reason, only one is tried at a time, and
   *   the others follow when it succeeds.
   */
  readonly kind: 'retry' | 'refused' | 'too-large' | 'unclear' | 'wait';
  readonly reason: string;
  /**
   * Set this if the server may return the same error for every message, as for a missing topic or permission. The
   * message is then only dead-lettered once there is a witness that the server works: another message of the same
   * `forwards` item has succeeded since this one last failed. Until then its key waits. Unlike `unclear`, this needs a
   * result for each message, and keeps the connection open.
   * @defaultValue false
   */
  readonly needsWitness?: boolean;
}

/**
 * Message counts, which are stored with the queue. At every moment, `taken = delivered + waiting + inFlight + dropped`.
 */
export interface BridgeCounters {
  /** Messages that have entered the queue. */
  readonly taken: number;
  readonly delivered: number;
  readonly waiting: number;
  readonly inFlight: number;
  readonly dropped: Readonly<Record<BridgeDropReason, number>>;
  /** How often a message was sent again. It is not part of the sum. */
  readonly repeated: number;
}

/**
 * Why a message left the queue without delivery. `attempts`: it has used up its retries. `mapping`: its expressions or
 * templates have failed. `queue-limit`: a limit of the queue has removed it. `damaged`: its record was corrupt. All but
 * `queue-limit` and `damaged` go to the dead letters.
 */
export type BridgeDropReason = 'refused' | 'too-large' | 'attempts' | 'mapping' | 'queue-limit' | 'damaged';

/** The health of one server. `recovering`: its probes succeed. `standby`: it has not failed, and is not needed. */
export interface BridgeServerInfo {
  readonly url: string;
  readonly state: 'active' | 'connecting' | 'recovering' | 'failed' | 'standby';
  /** The number of consecutive failures. `error` describes the last one. */
  readonly failures: number;
  readonly error?: string;
}
