import { ClusterError, errorText, withoutCode } from '../../../../../base/errors.ts';
import { within } from '../../../../../base/time/waiting.ts';
import type { Connection } from '../../../../../io/transport/connections.ts';
import type { BridgeContext, BridgeServer } from '../../../api/bridge.ts';
import { hostToString } from '../../clients.ts';
import { responseCodes, flags, type Frame, FrameSplitter, type Request, requestToBytes } from './frames.ts';

/** A name server or a broker. */
export interface Host {
  readonly host: string;
  readonly port: number;
}

interface Link {
  readonly name: string;
  readonly pendingCalls: Map<number, { resolve(response: Frame): void; reject(error: unknown): void }>;
  /** Requests that were made before the connection was open. */
  readonly unsent: Uint8Array[];
  connection?: Connection;
  hasAnswered?: boolean;
}

/**
 * Makes calls in RocketMQ's remoting protocol, for a bridge. There is one connection per host, opened on demand, and
 * responses are matched to requests by id. A call that fails or times out closes the connection, which fails all other
 * calls on it.
 */
export class ConnectionPool {
  readonly #server: BridgeServer;
  readonly #context: BridgeContext;
  readonly #onNotice: ((notice: Frame) => void) | undefined;
  readonly #links = new Map<string, Link>();
  #lastId = 0;
  #isClosed = false;

  /** `onNotice` receives one-way requests from the servers. */
  constructor(server: BridgeServer, context: BridgeContext, onNotice?: (notice: Frame) => void) {
    this.#server = server;
    this.#context = context;
    this.#onNotice = onNotice;
    context.cancel.listen(() => this.close());
  }

  /** Sends a request, and resolves with the response regardless of its code. */
  async call(to: Host, request: Request, timeoutMs: number): Promise<Frame> {
    if (this.#isClosed) throw closedError();
    const link = this.#links.get(hostToString(to)) ?? this.#open(to);
    this.#lastId = (this.#lastId + 1) % 2 ** 31;
    const id = this.#lastId;
    const bytes = requestToBytes(request, id, 0, this.#server);
    const response = new Promise<Frame>((resolve, reject) => void link.pendingCalls.set(id, { resolve, reject }));
    if (link.connection === undefined) link.unsent.push(bytes);
    else link.connection.write(bytes);
    try {
      return await within(this.#context.clock, timeoutMs, response, `no answer of RocketMQ at ${link.name}`);
    } catch (error) {
      this.#closeLink(link, error);
      throw error;
    }
  }

  /**
   * Like `call`, for a small request. A host that has not responded yet only gets half of `connectTimeoutMs`, which
   * leaves time for the others.
   */
  query(to: Host, request: Request, timeoutMs: number): Promise<Frame> {
    const hasResponded = this.#links.get(hostToString(to))?.hasAnswered === true;
    return this.call(to, request, hasResponded ? timeoutMs : Math.ceil(this.#context.connectTimeoutMs / 2));
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) this.#closeLink(link, closedError());
  }

  #open(to: Host): Link {
    const link: Link = { name: hostToString(to), pendingCalls: new Map(), unsent: [] };
    this.#links.set(link.name, link);
    this.#context.dial({ ...this.#server, hosts: [to] }, to.port).then(
      (connection) => this.#onConnected(link, connection),
      (error: unknown) => this.#closeLink(link, error),
    );
    return link;
  }

  #onConnected(link: Link, connection: Connection): void {
    if (this.#links.get(link.name) !== link) {
      connection.destroy();
      return;
    }
    const splitter = new FrameSplitter();
    link.connection = connection;
    for (const bytes of link.unsent.splice(0)) connection.write(bytes);
    connection.listen({
      onBytes: (bytes) => {
        try {
          for (const frame of splitter.add(bytes)) this.#onFrame(link, connection, frame);
        } catch (cause) {
          this.#closeLink(
            link,
            new ClusterError('protocol', `${link.name}: ${withoutCode(errorText(cause))}`, { cause }),
          );
        }
      },
      onDrain: () => undefined,
      onClosed: () => {
        const hint = link.hasAnswered === true ? '' : ' without an answer: check the port and tls';
        this.#closeLink(
          link,
          new ClusterError('link-lost', `RocketMQ at ${link.name} has closed the connection${hint}`),
        );
      },
    });
  }

  #onFrame(link: Link, connection: Connection, frame: Frame): void {
    if ((frame.flag & flags.answer) !== 0) {
      link.hasAnswered = true;
      link.pendingCalls.get(frame.id)?.resolve(frame);
      link.pendingCalls.delete(frame.id);
    } else if ((frame.flag & flags.oneWay) !== 0) this.#onNotice?.(frame);
    // Respond with "not supported", because an admin tool is waiting. Skip this if the socket is backed up, so that a
    // server that does not read cannot fill the memory.
    else if (connection.bufferedBytes === 0) {
      connection.write(requestToBytes({ code: responseCodes.notSupported }, frame.id, flags.answer));
    }
  }

  #closeLink(link: Link, error: unknown): void {
    if (this.#links.get(link.name) !== link) return;
    this.#links.delete(link.name);
    link.connection?.destroy();
    for (const call of link.pendingCalls.values()) call.reject(error);
  }
}

function closedError(): ClusterError {
  return new ClusterError('cancelled', 'the link to RocketMQ is closed');
}
