import { ClusterError, type ErrorCode, readField, withoutCode } from '../../base/errors.ts';
import { plainObjectToJson } from '../../base/plain-json.ts';
import type { WebSocketLike } from './client-types.ts';

/** A message from the node. */
export interface NodeMessage {
  readonly type: 'result' | 'error' | 'event' | 'item' | 'gap' | 'ping' | 'closed';
  readonly id: number;
  /** The payload. Its type depends on the request. */
  readonly value: unknown;
  readonly count?: number;
  readonly error: {
    readonly code: ErrorCode;
    readonly message: string;
    readonly details?: unknown;
    readonly ran?: boolean;
  };
}

/** Receives the messages of one request id. Nothing follows after `fail`. */
export interface Receiver {
  take(message: NodeMessage): void;
  fail(error: ClusterError): void;
}

const connectTimeoutMs = 15_000;
/** Period in which a message must arrive. The node sends a ping every ten seconds. */
const silenceMs = 25_000;
const messageBytesMax = 1024 * 1024;
const waitingBytesMax = 16 * 1024 * 1024;

/**
 * One WebSocket connection from the browser client to a node, from its login to its end. It multiplexes requests as
 * JSON messages by id, and id 0 is the login. It never reconnects: the client replaces a link that has ended.
 */
export class SocketLink {
  readonly ready: Promise<void>;
  /** The reason why the link has ended, or `undefined` while it is open. */
  error: ClusterError | undefined;
  onEnd: ((error: ClusterError) => void) | undefined;
  readonly #socket: WebSocketLike;
  readonly #receivers = new Map<number, Receiver>();
  #lastId = 0;
  /** True if a message has arrived since the last liveness check. */
  #hasReceived = false;
  #timer = this.#scheduleLivenessCheck(connectTimeoutMs);

  constructor(socket: WebSocketLike, credentials: () => Promise<object>) {
    this.#socket = socket;
    this.ready = new Promise((resolve, reject) => {
      this.#receivers.set(0, { take: () => resolve(), fail: () => reject(this.error) });
    });
    let closeMessage =
      'no connection: check the address, and for a page of another site the option origins of the console';
    socket.addEventListener('open', () => {
      closeMessage = 'the connection has ended';
      credentials()
        .then((loginFields) => this.send({ type: 'hello', id: 0, ...loginFields }))
        .catch((error: unknown) => this.end(ClusterError.from(error, 'unavailable')));
    });
    socket.addEventListener('message', (event) => this.#read(String(readField(event, 'data'))));
    for (const type of ['error', 'close'] as const) {
      socket.addEventListener(type, (event) =>
        this.end(new ClusterError('unavailable', closeMessage, { cause: readField(event, 'error') })),
      );
    }
  }

  /** Sends a request and returns its id. If it throws, nothing was sent. */
  open(request: object, receiver: Receiver): number {
    const id = ++this.#lastId;
    const text = plainObjectToJson({ ...request, id });
    // A character takes at most three bytes in UTF-8, so only a long message needs to be measured.
    if (text.length * 3 > messageBytesMax && new TextEncoder().encode(text).length > messageBytesMax) {
      throw new ClusterError('too-large', 'a message has at most 1 MiB', { ran: false });
    }
    if (this.#socket.bufferedAmount > waitingBytesMax) {
      throw new ClusterError('overloaded', '16 MiB wait to be sent; await the earlier messages', { ran: false });
    }
    this.#socket.send(text);
    this.#receivers.set(id, receiver);
    return id;
  }

  send(message: object): void {
    if (this.error === undefined) this.#socket.send(JSON.stringify(message));
  }

  /** Removes the receiver of a request after its last response. */
  forget(id: number): void {
    this.#receivers.delete(id);
  }

  cancel(id: number): void {
    if (this.#receivers.delete(id)) this.send({ type: 'cancel', id });
  }

  end(error: ClusterError): void {
    if (this.error !== undefined) return;
    this.error = error;
    clearTimeout(this.#timer);
    this.#socket.close();
    const lost = new ClusterError('link-lost', `no response, and it may have run: ${withoutCode(error.message)}`, {
      cause: error,
    });
    for (const receiver of this.#receivers.values()) receiver.fail(lost);
    this.#receivers.clear();
    this.onEnd?.(error);
  }

  #read(text: string): void {
    this.#hasReceived = true;
    try {
      const message: NodeMessage = JSON.parse(text);
      const { type, id, error } = message;
      const receiver = this.#receivers.get(id);
      if (type === 'closed') this.end(new ClusterError(error.code, error.message));
      else if (type === 'error') {
        this.forget(id);
        receiver?.fail(new ClusterError(error.code, error.message, error));
      } else receiver?.take(message);
    } catch (cause) {
      this.end(new ClusterError('protocol', 'the other side is not a scalebus console', { cause }));
    }
  }

  #scheduleLivenessCheck(delayMs: number): ReturnType<typeof setTimeout> {
    return setTimeout(() => {
      if (this.#hasReceived) this.#timer = this.#scheduleLivenessCheck(silenceMs);
      else this.end(new ClusterError('unavailable', 'the node does not answer'));
      this.#hasReceived = false;
    }, delayMs);
  }
}
