import { ByteReader, emptyBytes } from '../../../base/bytes.js';
import type { PayloadView } from '../../../base/payload-view.js';
import { readFrame, type RecordEffects } from '../machine/bus-frame.js';
import type { Link, Stream, StreamFault, StreamSink } from '../../link/api.js';

/** What a lane does with the events of its current connection. */
export interface LaneStreamOwner {
  /** One record from the peer. Returns false if it is malformed. */
  onRecord(kind: number, reader: ByteReader): boolean;
  onMalformed(): void;
  onCredit(): void;
  /** The peer has received everything up to the final number. */
  onFinished(): void;
  /** The channel ended early. `fault` is there if the link or the peer ended it with an error. */
  onLost(fault?: StreamFault): void;
}

/**
 * One connection of an outgoing lane. A lane replaces it after each interruption and calls `release` first: from then on
 * nothing that the old channel reports reaches the lane.
 */
export class LaneStream implements StreamSink, RecordEffects {
  readonly wireVersion: number;
  /** The open channel; `undefined` if the link refused it. */
  readonly channel: Stream | undefined;
  /** True when the peer has said how far it got: events may be sent. */
  isReady = false;
  isFinalSent = false;
  #owner: LaneStreamOwner | undefined;
  #taken = 0;

  constructor(owner: LaneStreamOwner, link: Link, metadata: Uint8Array) {
    this.#owner = owner;
    this.wireVersion = link.peer.wireVersion;
    const opened = link.open(
      { kind: 'bus', interaction: 'channel', metadata, data: emptyBytes, credit: answerItems },
      this,
    );
    this.channel = typeof opened === 'string' ? undefined : opened;
  }

  /** Stops reporting to the lane. */
  release(): void {
    this.#owner = undefined;
    this.isReady = false;
  }

  onNext({ bytes, dataStart, dataEnd }: PayloadView): void {
    const owner = this.#owner;
    if (owner === undefined) return;
    if (!readFrame(bytes, dataStart, dataEnd, this)) owner.onMalformed();
    this.#taken += 1;
    if (this.#taken < answerItems / 2) return;
    this.channel?.request(this.#taken);
    this.#taken = 0;
  }

  onComplete(): void {
    if (this.isFinalSent) this.#owner?.onFinished();
    else this.#owner?.onLost();
  }

  onFail(fault: StreamFault): void {
    this.#owner?.onLost(fault);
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
    // Later builds may send more kinds of records.
  }
}

/** Answers that the peer may send before it gets new credit: acknowledgements are small and few. */
const answerItems = 1024;
