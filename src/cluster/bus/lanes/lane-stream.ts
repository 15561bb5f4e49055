import { ByteReader, emptyBytes } from '../../../base/bytes.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { readFrame, type RecordEffects } from '../machine/bus-frame.ts';
import type { Link, Stream, StreamFault, StreamSink } from '../../link/api.ts';

/** Callbacks through which an outgoing lane observes its current channel. */
export interface LaneStreamOwner {
  /** Handles one record from the peer. Returns false if it is malformed. */
  onRecord(kind: number, reader: ByteReader): boolean;
  onMalformed(): void;
  onCredit(): void;
  /** The peer has received everything up to the `final` record, with which the lane ends gracefully. */
  onFinished(): void;
  /** The channel ended early. `failure` is set if the link or the peer ended it with an error. */
  onLost(failure?: StreamFault): void;
}

/**
 * The RSocket channel of an outgoing *lane* on one connection. The lane (`OutLane`) sends this node's events to one
 * peer, and outlives connections. This class opens the channel, and passes the peer's responses, such as
 * acknowledgements, to the lane record by record. After an interruption the lane calls `release` and creates a new one,
 * so that late callbacks of the old channel do not reach it.
 */
export class LaneStream implements StreamSink, RecordEffects {
  readonly wireVersion: number;
  /** The open channel; `undefined` if the link refused it. */
  readonly channel: Stream | undefined;
  /** True once the peer's `resume` record has said which events it already has, so that events may be sent. */
  isReady = false;
  isFinalSent = false;
  #owner: LaneStreamOwner | undefined;
  /** Response frames received since credit was last granted. */
  #consumedCredit = 0;

  constructor(owner: LaneStreamOwner, link: Link, metadata: Uint8Array) {
    this.#owner = owner;
    this.wireVersion = link.peer.wireVersion;
    const opened = link.open(
      { kind: 'bus', interaction: 'channel', metadata, data: emptyBytes, credit: responseCredit },
      this,
    );
    this.channel = typeof opened === 'string' ? undefined : opened;
  }

  /** Stops forwarding callbacks to the lane. */
  release(): void {
    this.#owner = undefined;
    this.isReady = false;
  }

  onNext({ bytes, dataStart, dataEnd }: PayloadView): void {
    const owner = this.#owner;
    if (owner === undefined) return;
    if (!readFrame(bytes, dataStart, dataEnd, this)) owner.onMalformed();
    this.#consumedCredit += 1;
    if (this.#consumedCredit < responseCredit / 2) return;
    this.channel?.request(this.#consumedCredit);
    this.#consumedCredit = 0;
  }

  onComplete(): void {
    if (this.isFinalSent) this.#owner?.onFinished();
    else this.#owner?.onLost();
  }

  onFail(failure: StreamFault): void {
    this.#owner?.onLost(failure);
  }

  onCredit(): void {
    this.#owner?.onCredit();
  }

  onCancel(): void {
    this.#owner?.onLost();
  }

  record(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#owner?.onRecord(kind, new ByteReader(bytes, start, end)) ?? true;
  }

  unknown(): void {
    // Newer releases may send additional kinds of records.
  }
}

/** Response frames that the peer may send before it needs new credit. Acknowledgements are small and infrequent. */
const responseCredit = 1024;
