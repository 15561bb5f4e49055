import type { Flowable } from 'rsocket-flowable';
import type { JsFrame, JsStatus, JsTransport, RsocketJs } from './rsocket-js-module.ts';

/**
 * The transport through which the rsocket-js library sends and receives frames, when a node uses that library instead
 * of the built-in RSocket engine. It has no socket: `RsocketJsEngine` passes received frames to `feed`, and gets
 * encoded ones through `onFrame`.
 *
 * It works around three problems of version 0.0.27: response metadata is missing its flag, every error code becomes
 * 0x201, and the library sends keep-alives on its own timers, which never fire here.
 */
export class RsocketJsConnection implements JsTransport {
  readonly #js: RsocketJs;
  readonly #onFrame: (bytes: Uint8Array) => void;
  readonly #onClose: () => void;
  readonly #statusListeners = new Set<Listener<JsStatus>>();
  #receiver: Listener<JsFrame> | undefined;
  #isClosed = false;
  /** The times to send in SETUP. The library itself is given `endlessMs`, so that its timers never fire. */
  times: { readonly keepAliveMs: number; readonly lifetimeMs: number } | undefined;

  constructor(js: RsocketJs, onFrame: (bytes: Uint8Array) => void, onClose: () => void) {
    this.#js = js;
    this.#onFrame = onFrame;
    this.#onClose = onClose;
  }

  sendOne(frame: JsFrame): void {
    if (this.#isClosed) return;
    const { serializeFrameWithLength, BufferEncoders } = this.#js.core;
    this.#onFrame(serializeFrameWithLength(this.#repairFrame(frame), BufferEncoders));
  }

  send(): void {
    // The library sends only its keep-alives with this method. The link sends them itself, on the injected clock.
  }

  receive(): Flowable<JsFrame> {
    return new this.#js.flowable.Flowable<JsFrame>((subscriber) => {
      this.#receiver = subscriber;
      subscriber.onSubscribe({ request: () => undefined, cancel: () => undefined });
    });
  }

  /** Passes a received frame to the library. Throws if the library cannot parse it. */
  feed(bytes: Uint8Array): void {
    const { deserializeFrame, BufferEncoders } = this.#js.core;
    const frame = deserializeFrame(toNodeBytes(this.#js, bytes), BufferEncoders);
    // The library's server takes its lifetime from SETUP (type 0x01). Make it endless, because the link itself decides
    // when a peer is silent.
    if (frame.type === 0x01) frame.lifetime = endlessMs;
    this.#receiver?.onNext(frame);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const listener of this.#statusListeners) listener.onNext({ kind: 'CLOSED' });
    this.#statusListeners.clear();
    this.#onClose();
  }

  connect(): void {
    // The connection exists before the library gets it.
  }

  connectionStatus(): Flowable<JsStatus> {
    return new this.#js.flowable.Flowable<JsStatus>((subscriber) => {
      let isSent = false;
      subscriber.onSubscribe({
        request: () => {
          if (isSent) return;
          isSent = true;
          if (!this.#isClosed) this.#statusListeners.add(subscriber);
          subscriber.onNext(this.#isClosed ? { kind: 'CLOSED' } : { kind: 'CONNECTED' });
        },
        cancel: () => this.#statusListeners.delete(subscriber),
      });
    });
  }

  /**
   * Repairs an outgoing frame: the metadata flag (0x100) of PAYLOAD (0x0a), the code of a stream's ERROR (0x0b), and
   * the times of SETUP (0x01).
   */
  #repairFrame(frame: JsFrame): JsFrame {
    if (frame.type === 0x0a && Boolean(frame.metadata)) {
      return { ...frame, flags: frame.flags | 0x100 };
    }
    if (frame.type === 0x0b && frame.streamId !== 0) return { ...frame, ...decodeErrorMessage(frame.message) };
    if (frame.type === 0x01 && this.times !== undefined) {
      return { ...frame, keepAlive: this.times.keepAliveMs, lifetime: this.times.lifetimeMs };
    }
    return frame;
  }
}

/** A subscriber of the library. */
interface Listener<T> {
  onNext(value: T): void;
}

/** The longest delay that a timer can have: about 25 days. */
export const endlessMs = 0x7fff_ffff;

/** Puts the code of an error into its message, which is all that the library keeps. */
export function encodeErrorMessage(code: number, message: string): string {
  return `\u0000${code}\u0000${message}`;
}

/** Reverses `encodeErrorMessage`. A message without a code gets 0x201, APPLICATION_ERROR. */
function decodeErrorMessage(message: string): { readonly code: number; readonly message: string } {
  const [start, code, ...rest] = message.split('\u0000');
  return start === '' && code !== undefined
    ? { code: Number(code), message: rest.join('\u0000') }
    : { code: 0x201, message };
}

/** Copies bytes into a Buffer, the only kind of array that the library accepts. */
export function toNodeBytes(js: RsocketJs, bytes: Uint8Array): ReturnType<RsocketJs['core']['createBuffer']> {
  const copy = js.core.createBuffer(bytes.length);
  copy.set(bytes);
  return copy;
}
