/** A message of a batch that the server did not take. */
export interface BridgeFailure {
  /** Its place in the batch. */
  readonly index: number;
  /**
   * `retry`: it comes again after a pause, and its key waits; later messages of this key in the batch SHOULD fail too. `refused` and `too-large`:
   * it goes to the dead letters. `unclear`: the server has answered with an error that the message or the server may have caused. Set it for all
   * messages of the failed request: the bridge sends them in halves, and dead-letters one only if others pass. `wait`: the part of the server
   * that has its key is down. Like `retry`, but it uses no attempt, whatever passes elsewhere. Name that part in `reason`: of the keys with
   * one reason, only one is tried at a time, and the others follow when it passes.
   */
  readonly kind: 'retry' | 'refused' | 'too-large' | 'unclear' | 'wait';
  readonly reason: string;
  /**
   * The server may say the same of every message, as for a missing topic or right. So the message is given up only if another one of its forward
   * has passed since its last failure; until then its key waits. Unlike `unclear`, it needs an answer for each message, and keeps the link.
   * @defaultValue false
   */
  readonly needsWitness?: boolean;
}

/** At every moment, `taken = delivered + waiting + inFlight + dropped`. They are stored with the queue. */
export interface BridgeCounters {
  readonly taken: number;
  readonly delivered: number;
  readonly waiting: number;
  readonly inFlight: number;
  readonly dropped: Readonly<Record<BridgeDropReason, number>>;
  /** How often a message was sent again. It is not part of the sum. */
  readonly repeated: number;
}

/** Why a message left the queue without delivery. All but `queue-limit` and `damaged` go to the dead letters. */
export type BridgeDropReason = 'refused' | 'too-large' | 'attempts' | 'mapping' | 'queue-limit' | 'damaged';

/** The health of one server. `recovering`: its probes succeed. `standby`: it has not failed, and is not needed. */
export interface BridgeServerInfo {
  readonly url: string;
  readonly state: 'active' | 'connecting' | 'recovering' | 'failed' | 'standby';
  /** Failures in a row, and the last one. */
  readonly failures: number;
  readonly error?: string;
}
