/** The handshake and the frames of OCPP-J. Each side sends calls, and the other responds with a result or an error. */
import { EventEmitter, once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { unescape } from 'node:querystring';
import type { ServerOptions, WebSocket } from 'ws';
import * as z from 'zod';

const [call, callResult, callError] = [2, 3, 4] as const;
const frame = z.union([
  z.tuple([z.literal(call), z.string(), z.string(), z.unknown()]),
  z.tuple([z.literal([callResult, callError]), z.string()], z.unknown()),
]);

/** Selects OCPP 1.6 among the versions that a charger offers. */
export const serverOptions: ServerOptions = {
  noServer: true,
  maxPayload: 65_536,
  handleProtocols: (offered) => offered.has('ocpp1.6') && 'ocpp1.6',
};

/** The handlers of a charger's calls, by the name of their action. */
export type OcppHandlers = Readonly<Record<string, (payload: unknown) => Promise<object>>>;

/** The connection to one charger. */
export class OcppPeer {
  readonly id: string;
  readonly password: string | undefined;
  readonly #responses = new EventEmitter();
  #socket: WebSocket | undefined;
  /** The latest call to the charger. OCPP allows only one open call in each direction. */
  #lastCall: Promise<unknown> = Promise.resolve();

  /** The id is the end of the path, and also the user name of the login. */
  constructor({ url = '', headers }: IncomingMessage) {
    this.id = unescape(url.slice(url.lastIndexOf('/') + 1));
    const login = Buffer.from(headers.authorization?.replace(/^Basic /i, '') ?? '', 'base64').toString();
    this.password = login.startsWith(`${this.id}:`) ? login.slice(this.id.length + 1) : undefined;
  }

  /** Responds to the calls of the charger. A frame that is not OCPP ends the connection. */
  serve(socket: WebSocket, handlers: OcppHandlers): void {
    this.#socket = socket;
    socket.on('error', () => socket.terminate());
    if (socket.protocol === '') socket.close(1002, 'only OCPP 1.6 is supported');
    else socket.on('message', (data: Buffer) => void this.#receive(data, handlers).catch(() => socket.terminate()));
  }

  /** Calls the charger, and resolves with the payload of its result. */
  call(action: string, payload: object, signal: AbortSignal): Promise<unknown> {
    const send = async (): Promise<unknown> => {
      signal.throwIfAborted();
      const id = crypto.randomUUID();
      this.#send([call, id, action, payload]);
      const [type, result]: unknown[] = await once(this.#responses, `response ${id}`, { signal });
      if (type === callError) throw new Error(`the charger has responded with ${JSON.stringify(result)}`);
      return result;
    };
    return (this.#lastCall = this.#lastCall.then(send, send));
  }

  async #receive(data: Buffer, handlers: OcppHandlers): Promise<void> {
    const message = frame.parse(JSON.parse(data.toString()));
    if (message[0] !== call) {
      this.#responses.emit(`response ${message[1]}`, message[0], message[2]);
      return;
    }
    const [, id, action, payload] = message;
    const handle = Object.hasOwn(handlers, action) ? handlers[action] : undefined;
    try {
      this.#send(handle ? [callResult, id, await handle(payload)] : [callError, id, 'NotImplemented', '', {}]);
    } catch (error) {
      console.error(`${action} of ${JSON.stringify(this.id)} failed: ${String(error)}`);
      // The charger repeats a message of a transaction until it is confirmed.
      this.#send([callError, id, error instanceof z.ZodError ? 'FormationViolation' : 'InternalError', '', {}]);
    }
  }

  #send(message: readonly unknown[]): void {
    this.#socket?.send(JSON.stringify(message));
  }
}
