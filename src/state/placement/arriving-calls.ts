/**
 * The receiving end of a `Placement.call` from another node, which is addressed to the owner of a key. The call runs
 * here, is relayed to the owner for a caller that has no link to it, or is redirected with `moved`.
 *
 * A *series* is the ordered calls to one key that a caller has in flight together. A later series has a higher number.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import { type ErrorOrigin, writeErrorBody } from '../../base/error-body.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import { ignoringSink } from '../../cluster/link/machine/ignoring-sink.ts';
import {
  type IncomingStream,
  type Link,
  type Links,
  type Stream,
  streamErrorCodes,
  type StreamSink,
} from '../../cluster/link/api.ts';
import { findMissingMethod } from './api/missing-method.ts';
import type { ArrivedCall, CallId } from './arrived-call.ts';
import { streamFailureToError, findSizeError, isRefusal } from './call-errors.ts';
import { type CallHead, callId, readCallHead, readOwner, takeData, writeCallHead, writeOwner } from './call-wire.ts';

export interface ArrivingCallsDeps {
  readonly clock: Clock;
  readonly links: Links;
  readonly origin: ErrorOrigin;
  /** Runs a call. Returns false if this node has not joined the role, the kind of keys to which the call belongs. */
  readonly serve: (role: string, call: ArrivedCall) => boolean;
}

/**
 * For each link and caller, the newest series of ordered calls in which a call was refused. The rest of that series
 * must not run, because it would overtake the refused call. Older series are refused too, which costs them a round trip
 * but avoids storing a list.
 */
const refusedSeries = new WeakMap<Link, Map<string, number>>();

/** Accepts a call of another node. */
export function acceptCall({ stream, payload }: IncomingStream, deps: ArrivingCallsDeps): StreamSink {
  const head = stream.link.peer.role === 'peer' ? readCallHead(payload) : undefined;
  if (head === undefined) {
    const error = new ClusterError('rejected', 'this is not a call of a node', { ran: false });
    stream.fail(streamErrorCodes.invalid, writeErrorBody(error, deps.origin));
    return ignoringSink;
  }
  const call = new RemoteCall(stream, head, takeData(payload), deps);
  call.begin();
  return call;
}

/** A call whose caller is on another node. */
class RemoteCall implements ArrivedCall, StreamSink {
  /** True once the call has been responded to or cancelled. */
  isOver = false;
  readonly body: Uint8Array;
  readonly arrivedAt: MonotonicMs;
  readonly #stream: Stream;
  readonly #head: CallHead;
  readonly #deps: ArrivingCallsDeps;
  #cancelRelayed: (() => void) | undefined;

  constructor(stream: Stream, head: CallHead, body: Uint8Array, deps: ArrivingCallsDeps) {
    this.#stream = stream;
    this.#head = head;
    this.#deps = deps;
    this.body = body;
    this.arrivedAt = deps.clock.now();
  }

  get deadlineAt(): MonotonicMs {
    return after(this.arrivedAt, this.#head.remainingMs);
  }

  get key(): string {
    return this.#head.key;
  }

  get from(): string {
    return this.#caller.name;
  }

  get id(): CallId | undefined {
    return callId(this.#caller, this.#head.number, this.#head.oldestOpen);
  }

  begin(): void {
    const { role, relay, follows, series } = this.#head;
    const { links, serve, origin } = this.#deps;
    const owner = relay?.owner ?? origin.node;
    // `follows` means that earlier calls of the same series were in flight when this one was sent. Refuse it if one of
    // them was refused.
    if (follows && series <= (refusedSeries.get(this.#stream.link)?.get(this.#callerKey) ?? 0)) {
      this.moved(undefined);
      return;
    }
    // Relay the call if it names another owner and there is a link to that node. Otherwise run it here. If neither is
    // possible, redirect the caller without naming an owner.
    const link = owner === origin.node ? undefined : links.findLink(owner);
    if (link !== undefined) this.#cancelRelayed = relayCall(this, this.#head, link);
    else if (owner !== origin.node || !serve(role, this)) this.moved(undefined);
  }

  respond(response: Uint8Array): void {
    const tooLarge = findSizeError(this.#stream.link, response.length, true);
    this.isOver = true;
    if (tooLarge === undefined) this.#stream.nextAndComplete(emptyBytes, response);
    else this.fail(tooLarge, true);
  }

  moved(owner: string | undefined): void {
    this.isOver = true;
    this.#refuseSeries();
    this.#stream.nextAndComplete(writeOwner(owner), emptyBytes);
  }

  fail(error: ClusterError, ran: boolean): void {
    this.isOver = true;
    const mayBeResent = isRefusal(error, ran) || error.code === 'link-lost' || findMissingMethod(error) !== undefined;
    if (mayBeResent) this.#refuseSeries();
    const code = ran ? streamErrorCodes.applicationError : streamErrorCodes.rejected;
    this.#stream.fail(code, writeErrorBody(error, this.#deps.origin));
  }

  onNext(): void {
    // The request is all that a caller sends.
  }

  onComplete(): void {
    // The request is all that a caller sends.
  }

  onFail(): void {
    this.onCancel();
  }

  onCredit(): void {
    // The response is a single item, so it needs no further credit.
  }

  onCancel(): void {
    this.isOver = true;
    this.#cancelRelayed?.();
  }

  get #caller(): NodeId {
    return this.#head.relay?.caller ?? this.#stream.link.peer;
  }

  /** Distinguishes the callers that share one link: name and epoch for a relayed call, empty for the peer itself. */
  get #callerKey(): string {
    const caller = this.#head.relay?.caller;
    return caller === undefined ? '' : `${caller.name} ${caller.epoch}`;
  }

  #refuseSeries(): void {
    const { link } = this.#stream;
    const callers = refusedSeries.get(link) ?? new Map<string, number>();
    refusedSeries.set(
      link,
      callers.set(this.#callerKey, Math.max(this.#head.series, callers.get(this.#callerKey) ?? 0)),
    );
  }
}

/** Relays a call to the owner, for a caller that has no link to it. Returns a function that cancels the call. */
function relayCall(call: ArrivedCall, head: CallHead, link: Link): (() => void) | undefined {
  const metadata = writeCallHead(head);
  const tooLarge = findSizeError(link, metadata.length + call.body.length, false);
  if (tooLarge !== undefined) {
    call.fail(tooLarge, false);
    return undefined;
  }
  const stream = link.open(
    { kind: 'placement', interaction: 'response', credit: 1, metadata, data: call.body },
    {
      ...ignoringSink,
      onNext: (payload) => {
        // A response with metadata is a redirect that names the owner.
        if (payload.metadataLength > 0) call.moved(readOwner(payload));
        else call.respond(takeData(payload));
      },
      onFail: (failure) => {
        const error = streamFailureToError(failure, link.peer.name);
        call.fail(error, error.ran !== false);
      },
    },
  );
  // `open` returns a string, the reason, if the link cannot take the stream.
  if (typeof stream !== 'string') return () => stream.cancel();
  call.moved(undefined);
  return undefined;
}
