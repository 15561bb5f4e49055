import assert from 'node:assert/strict';
import { emptyBytes } from '../../../src/base/bytes.ts';
import type { PayloadView } from '../../../src/base/payload-view.ts';
import { bytesToText } from '../../../src/base/text.ts';
import type {
  IncomingStream,
  Interaction,
  Link,
  Links,
  Stream,
  StreamFault,
  StreamRequest,
  StreamSink,
} from '../../../src/cluster/link/api.ts';
import type { Waiter } from '../../../src/testing/conformance/suite.ts';

/**
 * Two nodes with a link between them, or about to have one, created for each test of the `Links` suite. A link is the
 * one connection between two nodes, and multiplexes RSocket streams.
 */
export interface LinksFixture extends Waiter {
  readonly left: Links;
  readonly right: Links;
  /** Address where `right` accepts connections. */
  readonly rightAddress: string;
  /** Breaks the connection that carries the link. */
  breakLink(): void;
  /** Maximum number of open streams on one side. 0 skips the test of the limit. */
  readonly streamsMax: number;
  /** Titles of tests that this implementation cannot pass, each with the reason. */
  readonly cannot?: Readonly<Record<string, string>>;
  stop(): Promise<void>;
}

/** The two sides of a link, with the helper functions that the tests of `checkLinks` use. */
export class LinkPair {
  readonly fixture: LinksFixture;
  /** Number of streams that have been accepted through `acceptStreams`. */
  acceptedCount = 0;

  constructor(fixture: LinksFixture) {
    this.fixture = fixture;
  }

  until(condition: () => boolean): Promise<void> {
    return this.fixture.until(condition);
  }

  /** Lets a short time pass, long enough for an unwanted event to happen. */
  rest(): Promise<void> {
    return this.fixture.rest();
  }

  /** Both ends of the link, once both are up. */
  async links(): Promise<{ readonly left: Link; readonly right: Link }> {
    const { left, right } = this.fixture;
    await this.until(() => left.findLink(right.self.name)?.up === true && right.findLink(left.self.name)?.up === true);
    const leftLink = left.findLink(right.self.name);
    const rightLink = right.findLink(left.self.name);
    assert.ok(leftLink !== undefined && rightLink !== undefined);
    return { left: leftLink, right: rightLink };
  }

  open(
    link: Link,
    fields: Partial<StreamRequest> & { readonly interaction: Interaction },
    sink: RecordingSink,
  ): Stream {
    const stream = link.open(createRequest(fields), sink);
    assert.ok(typeof stream !== 'string', 'a stream');
    return stream;
  }

  /** Sends a request that expects one response, and returns the sink that records it. */
  sendRequest(link: Link, data: Uint8Array): RecordingSink {
    const sink = new RecordingSink();
    this.open(link, { interaction: 'response', data }, sink);
    return sink;
  }

  serve(kind: StreamRequest['kind'], accept: (incoming: IncomingStream) => StreamSink): void {
    this.fixture.right.serve(kind, accept);
  }

  echo(kind: StreamRequest['kind']): void {
    this.serve(kind, (incoming) => {
      incoming.stream.nextAndComplete(emptyBytes, incoming.payload.data().slice());
      return new RecordingSink();
    });
  }

  /**
   * Accepts streams of this kind on the right side, with `sink` as their sink. The returned object is updated with the
   * latest stream.
   */
  acceptStreams(kind: StreamRequest['kind'], sink: RecordingSink): OpenedStream {
    const opened: OpenedStream = { stream: undefined, requestPayload: '' };
    this.serve(kind, (incoming) => {
      this.acceptedCount += 1;
      opened.stream = incoming.stream;
      opened.requestPayload = formatPayload(incoming.payload);
      return sink;
    });
    return opened;
  }

  /**
   * Sends what `next` returns, as credit (the number of items that the receiver has requested) allows, and completes
   * when it returns `undefined`.
   */
  produce(incoming: IncomingStream, next: () => Uint8Array | undefined): StreamSink {
    const { stream } = incoming;
    let isDone = false;
    const fill = (): void => {
      while (!isDone && stream.credit > 0) {
        const item = next();
        if (item !== undefined) {
          stream.next(emptyBytes, item);
          continue;
        }
        isDone = true;
        stream.complete();
      }
    };
    const sink = new RecordingSink();
    sink.onMoreCredit = fill;
    fill();
    return sink;
  }
}

/** An incoming stream, and the payload of its request as formatted by `formatPayload`. */
export interface OpenedStream {
  stream: Stream | undefined;
  requestPayload: string;
}

/** A sink, which is the set of callbacks that receives one side of a stream. This one records every callback. */
export class RecordingSink implements StreamSink {
  readonly events: string[] = [];
  readonly lengths: number[] = [];
  fault: StreamFault | undefined;
  lastData: Uint8Array = emptyBytes;
  itemCount = 0;
  bytes = 0;
  isOver = false;
  /** Set to false to only count the items, without storing their payloads. */
  recordsPayloads = true;
  onItem: (() => void) | undefined;
  onPayload: ((payload: PayloadView) => void) | undefined;
  onMoreCredit: (() => void) | undefined;
  onEnd: (() => void) | undefined;

  onNext(payload: PayloadView): void {
    this.itemCount += 1;
    this.bytes += payload.dataLength;
    if (this.recordsPayloads) {
      this.lastData = payload.data().slice();
      this.lengths.push(payload.dataLength);
      this.events.push(`next ${formatPayload(payload)}`);
    }
    this.onItem?.();
    this.onPayload?.(payload);
  }

  onComplete(): void {
    this.events.push('complete');
    this.#end();
  }

  onFail(error: StreamFault): void {
    this.fault = error;
    this.events.push(
      error.kind === 'remote' ? `fail 0x${error.code.toString(16)} ${bytesToText(error.data)}` : `lost ${error.reason}`,
    );
    this.#end();
  }

  onCredit(): void {
    if (this.onMoreCredit === undefined) this.events.push('credit');
    else this.onMoreCredit();
  }

  onCancel(): void {
    this.events.push('cancel');
  }

  #end(): void {
    this.isOver = true;
    this.onEnd?.();
  }
}

/** Creates a request with defaults. */
export function createRequest(fields: Partial<StreamRequest> & { readonly interaction: Interaction }): StreamRequest {
  return { kind: 'rpc', metadata: emptyBytes, data: emptyBytes, credit: 1, ...fields };
}

/** Formats a payload as `metadata|data`. Long data is replaced by its length. */
export function formatPayload(payload: PayloadView): string {
  const data = payload.dataLength > 100 ? `${payload.dataLength} bytes` : bytesToText(payload.data());
  return `${bytesToText(payload.metadata())}|${data}`;
}

/** Returns bytes that depend on their position, so that shifted or missing data is detected. */
export function patternedBytes(length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let index = 0; index < length; index += 1) bytes[index] = (index * 31 + (index >>> 8)) & 0xff;
  return bytes;
}
