/**
 * The state machine of a stream, for all four interactions (Stream Sequences and Lifetimes). A stream has two
 * directions, each open or done. The interaction determines how they start:
 *
 *     interaction      requester sends   requester receives
 *     fire-and-forget  done              done
 *     response         done              open, one item
 *     stream           done              open
 *     channel          open, no credit   open
 *
 * Transitions: an item with COMPLETE ends a direction; ERROR ends both; a requester's CANCEL ends both; a responder's
 * CANCEL ends the requester's direction of a channel. A stream leaves the table when both are done and its last payload
 * is written.
 *
 * Contrary to `Stream.cancel`, when the responder of a channel cancels, its sink still gets the callbacks of the other
 * direction.
 */
import { ignoringSink } from './ignoring-sink.ts';
import { assert } from '../../../base/assert.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { plainErrorBody } from '../../../base/error-body.ts';
import { textToBytes } from '../../../base/text.ts';
import {
  type IncomingStream,
  type Interaction,
  type Link,
  type LinkEndReason,
  type Stream,
  type StreamSink,
  streamErrorCodes,
} from '../api.ts';
import type { Assembly } from './assembly.ts';
import { flagComplete, flagNext, int31Max } from './frame.ts';
import type { LongPayload } from './long-payloads.ts';

/**
 * One RSocket stream of a connection. Users see it as `Stream` and `IncomingStream`; the other members are for
 * `RsocketEngine`. Credit is the number of items that the receiver has requested and not yet got. Titles in parentheses
 * are sections of the RSocket specification.
 */
export class RsocketStream implements Stream, IncomingStream {
  readonly id: number;
  readonly interaction: Interaction;
  readonly isRequester: boolean;
  /** The first byte of the request's metadata, which names the module of the stream, such as RPC or the bus. */
  tag = 0;
  /** The user's listener for the items and the end of this stream. */
  sink: StreamSink = ignoringSink;
  /** Items that this side may still send. */
  sendCredit = 0;
  /** Items that the peer may still send. */
  receiveCredit = 0;
  isSending = false;
  isReceiving = false;
  /** The payload that is being reassembled from fragments. */
  assembly: Assembly | undefined;
  /** Queue of unsent payloads: a large one and all that follow it. Undefined when empty. */
  longPayloads: LongPayload[] | undefined;
  /** Offset in the connection's output at which the request ends. Infinite until all of it is encoded. */
  requestEnd = 0;
  /** True while the stream is in the engine's table. */
  isListed = false;
  /** True while the stream waits to be notified that backpressure has ended. */
  isWaiting = false;
  readonly #host: StreamHost;

  constructor(host: StreamHost, id: number, interaction: Interaction, isRequester: boolean) {
    this.#host = host;
    this.id = id;
    this.interaction = interaction;
    this.isRequester = isRequester;
  }

  get link(): Link {
    return this.#host.link;
  }

  get stream(): Stream {
    return this;
  }

  get payload(): PayloadView {
    return this.#host.view;
  }

  get metadataForm(): 'scalebus' | 'composite' {
    return this.#host.metadataForm;
  }

  get isOpen(): boolean {
    return this.isSending || this.isReceiving;
  }

  get credit(): number {
    if (!this.isSending || this.sendCredit === 0) return 0;
    // A single response ignores backpressure. The stream limit bounds how many there can be.
    if (this.interaction === 'response') return this.sendCredit;
    if (!this.#host.isChoked && this.longPayloads === undefined) return this.sendCredit;
    this.#host.waitForCredit(this);
    return 0;
  }

  next(metadata: Uint8Array, data: Uint8Array): void {
    this.#send(this.interaction === 'response' ? flagNext | flagComplete : flagNext, metadata, data);
  }

  /** Sends an item whose buffer the caller will reuse. Copies it if the engine would retain it. */
  nextLent(data: Uint8Array): void {
    this.next(emptyBytes, this.#host.keeps(this, data) ? new Uint8Array(data) : data);
  }

  /** Sends `head` and `rest` as one item, without copying them together. */
  nextJoined(head: Uint8Array, rest: Uint8Array): void {
    if (!this.isSending) return;
    this.#useCredit();
    this.#host.sendJoined(this, head, rest);
  }

  nextAndComplete(metadata: Uint8Array, data: Uint8Array): void {
    this.#send(flagNext | flagComplete, metadata, data);
  }

  complete(): void {
    if (!this.isSending) return;
    this.isSending = false;
    this.#host.sendPayload(this, flagComplete, emptyBytes, emptyBytes);
    this.#host.releaseIfDone(this);
  }

  fail(code: number, data: Uint8Array): void {
    if (!this.isOpen) return;
    if (this.isRequester && this.interaction !== 'channel') {
      this.cancel();
      return;
    }
    this.end();
    this.#host.sendError(this, code, data);
  }

  request(count: number): void {
    if (!this.isReceiving || count < 1 || this.interaction === 'response') return;
    const addedCredit = Math.min(Math.floor(count), int31Max - this.receiveCredit);
    if (addedCredit < 1) return;
    this.receiveCredit += addedCredit;
    this.#host.sendRequestN(this, addedCredit);
  }

  cancel(): void {
    if (this.isRequester) {
      if (!this.isOpen) return;
      this.end();
      this.#host.sendCancel(this);
    } else if (this.isReceiving) {
      this.isReceiving = false;
      this.#host.dropAssembly(this);
      this.#host.sendCancel(this);
      this.#host.releaseIfDone(this);
    }
  }

  /** Handles a complete, reassembled payload. */
  onPayload(flags: number, payload: PayloadView): void {
    if (!this.isReceiving) {
      this.#host.counters.late += 1;
      return;
    }
    // "If a PAYLOAD is received for a REQUEST_RESPONSE without COMPLETE, assume it is set" (Handling the Unexpected,
    // 5).
    const isLast = (flags & flagComplete) !== 0 || this.interaction === 'response';
    if ((flags & flagNext) === 0) {
      if (isLast) this.onRemoteComplete();
      else this.#host.counters.ignored += 1;
      return;
    }
    if (this.receiveCredit === 0) {
      this.#onCreditExceeded();
      return;
    }
    this.receiveCredit -= 1;
    if (isLast) {
      // Released before the sink is called, so that the sink can open the next stream in its place.
      this.isReceiving = false;
      this.#host.releaseIfDone(this);
    }
    try {
      this.sink.onNext(payload);
      if (isLast) this.sink.onComplete();
    } catch (error) {
      this.#onSinkError(error);
    }
  }

  /** The peer completed its direction. */
  onRemoteComplete(): void {
    this.isReceiving = false;
    this.#host.releaseIfDone(this);
    try {
      this.sink.onComplete();
    } catch (error) {
      this.#onSinkError(error);
    }
  }

  /** The peer ended the stream with an error. */
  onError(code: number, data: Uint8Array): void {
    this.end();
    this.#notifyFailure({ kind: 'remote', code, data });
  }

  /** Handles the peer's CANCEL. */
  onCancel(): void {
    if (this.isRequester && this.interaction !== 'channel') {
      this.#host.counters.ignored += 1;
      return;
    }
    if (this.isRequester) {
      this.isSending = false;
      this.#host.dropPayloads(this);
      this.#host.releaseIfDone(this);
    } else {
      this.end();
    }
    try {
      this.sink.onCancel();
    } catch (error) {
      this.#onSinkError(error);
    }
  }

  /** Handles the peer's REQUEST_N, which grants more credit. */
  onRequestN(count: number): void {
    if (!this.isSending || this.interaction === 'response') return;
    const before = this.sendCredit;
    this.sendCredit = Math.min(before + count, int31Max);
    if (before === 0) this.notifyCredit();
  }

  /** Calls the sink's `onCredit` if items can be sent now. */
  notifyCredit(): void {
    if (this.credit === 0) return;
    try {
      this.sink.onCredit();
    } catch (error) {
      this.#onSinkError(error);
    }
  }

  /** The connection ended. `written` is false only if the peer cannot have seen the request. */
  onLinkEnd(reason: LinkEndReason, written: boolean): void {
    this.end();
    this.#notifyFailure({ kind: 'link', reason, written });
  }

  /** Ends both directions without a frame. */
  end(): void {
    this.isSending = false;
    this.isReceiving = false;
    this.#host.release(this);
  }

  /**
   * Ends the stream because the peer violated a rule on it, and reports an error to both sides. The code INVALID means
   * that nothing ran, so it is only used for a request that no handler has seen.
   */
  refuse(why: 'too-large' | 'protocol', text: string): void {
    const hasHandler = this.sink !== ignoringSink;
    const code = hasHandler ? streamErrorCodes.applicationError : streamErrorCodes.invalid;
    const data = plainErrorBody(why, text);
    this.end();
    if (this.isRequester) this.#host.sendCancel(this);
    else this.#host.sendError(this, code, data);
    this.#notifyFailure({ kind: 'remote', code, data });
  }

  #send(flags: number, metadata: Uint8Array, data: Uint8Array): void {
    if (!this.isSending) return;
    this.#useCredit();
    if ((flags & flagComplete) !== 0) this.isSending = false;
    this.#host.sendPayload(this, flags, metadata, data);
    if (!this.isSending) this.#host.releaseIfDone(this);
  }

  #useCredit(): void {
    assert(this.sendCredit > 0, 'credit above 0 before an item is sent');
    this.sendCredit -= 1;
  }

  #onCreditExceeded(): void {
    this.#host.counters.overCredit += 1;
    this.refuse('protocol', 'more items than were requested');
  }

  #notifyFailure(failure: Parameters<StreamSink['onFail']>[0]): void {
    try {
      this.sink.onFail(failure);
    } catch (error) {
      this.#onSinkError(error);
    }
  }

  /** A callback of the sink threw: ends only this stream. */
  #onSinkError(error: unknown): void {
    this.#host.caught(error);
    if (this.isOpen) this.fail(streamErrorCodes.applicationError, callbackFailed);
  }
}

/** The engine, as a stream sees it. */
export interface StreamHost {
  readonly link: Link;
  readonly view: PayloadView;
  readonly metadataForm: 'scalebus' | 'composite';
  readonly counters: RsocketCounters;
  /** True under backpressure: streams must not send items. */
  readonly isChoked: boolean;
  /** Registers a stream to be notified when backpressure ends. */
  waitForCredit(stream: RsocketStream): void;
  sendPayload(stream: RsocketStream, flags: number, metadata: Uint8Array, data: Uint8Array): void;
  /** Sends `head` and `rest` as the data of one item, without copying them together. */
  sendJoined(stream: RsocketStream, head: Uint8Array, rest: Uint8Array): void;
  /** True if `sendPayload` would retain a reference to these bytes. */
  keeps(stream: RsocketStream, data: Uint8Array): boolean;
  sendError(stream: RsocketStream, code: number, data: Uint8Array): void;
  sendRequestN(stream: RsocketStream, count: number): void;
  sendCancel(stream: RsocketStream): void;
  /** Drops received fragments of an unfinished payload. */
  dropAssembly(stream: RsocketStream): void;
  /** Drops payloads that are not yet sent. */
  dropPayloads(stream: RsocketStream): void;
  /** Removes the stream from the table, with its fragments and unsent payloads. */
  release(stream: RsocketStream): void;
  /** Calls `release` if both directions are done and nothing is left to send. */
  releaseIfDone(stream: RsocketStream): void;
  /** Reports an exception of a sink. */
  caught(error: unknown): void;
}

/** Counters of dropped frames and failures of one connection, by cause. */
export interface RsocketCounters {
  /** Malformed frames; too many of them end the connection. */
  malformed: number;
  /** Frames of streams that have ended. A few are normal: they were sent before the peer knew. */
  late: number;
  /** Frames that are not allowed where they arrived, and that the specification says to ignore. */
  ignored: number;
  /** Frames of unknown types. */
  unknown: number;
  /** Streams that were refused before they ran. */
  refused: number;
  /** Items that were sent without credit. */
  overCredit: number;
  /** Frames and payloads above a size limit. */
  oversize: number;
  /** Callbacks of stream sinks that threw. */
  callbackFailures: number;
}

/** Returns counters that are all 0. */
export function newCounters(): RsocketCounters {
  return {
    malformed: 0,
    late: 0,
    ignored: 0,
    unknown: 0,
    refused: 0,
    overCredit: 0,
    oversize: 0,
    callbackFailures: 0,
  };
}

const callbackFailed = textToBytes('a callback failed');
