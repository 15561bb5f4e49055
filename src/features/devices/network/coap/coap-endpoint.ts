/**
 * Reliable CoAP messaging over UDP, below `CoapService`. The codes used here are 0.00 (empty message), 0.01 (GET), any
 * other 0.xx (the other request methods), 4.01 (Unauthorized) and 5.03 (Service Unavailable).
 */
import { generate, type Packet, parse, type ParsedPacket } from 'coap-packet';
import { after, type CancelTimer } from '../../../../base/clock.ts';
import { errorText } from '../../../../base/errors.ts';
import type { DatagramSocket } from '../../../../io/transport/datagrams.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { type CoapResponse, findBlock } from './coap-options.ts';
import { RecentMap } from './recent-map.ts';

/** Handles a request. It MUST NOT reject. */
export type ServeCoap = (from: string, request: ParsedPacket) => CoapResponse | Promise<CoapResponse>;

/** The outcome of sending a confirmable message. `silent` means that neither an ACK nor a reset has arrived. */
export type Confirmation = 'acknowledged' | 'reset' | 'silent';

/** The message layer of CoAP (RFC 7252, section 4): acknowledgements, retransmission and duplicates. */
export class CoapEndpoint {
  readonly #context: ComponentContext;
  readonly #socket: DatagramSocket;
  readonly #serve: ServeCoap;
  /**
   * Responses to recent requests, so that a duplicate gets the same response. `open` means that the request is still
   * being handled.
   */
  readonly #responses: RecentMap<CoapResponse | 'open'>;
  #isStopped = false;
  /** Callbacks of sent confirmable messages that await an ACK or a reset, by address and message id. */
  readonly #unconfirmed = new Map<string, (confirmation: Confirmation) => void>();
  #lastId: number;

  constructor(context: ComponentContext, socket: DatagramSocket, serve: ServeCoap) {
    this.#context = context;
    this.#socket = socket;
    this.#serve = serve;
    this.#responses = new RecentMap(context.clock, 131_072, exchangeLifetimeMs);
    this.#lastId = context.random.below(0x1_0000);
  }

  onDatagram(from: string, bytes: Uint8Array): void {
    const packet = readPacket(bytes);
    if (typeof packet === 'string') {
      this.#context.reportRefusal('malformed', from, `no CoAP message: ${packet}`);
      return;
    }
    const { messageId, code } = packet;
    if (packet.ack || packet.reset) {
      this.#unconfirmed.get(`${from} ${messageId}`)?.(packet.ack ? 'acknowledged' : 'reset');
    } else if (code !== '0.00' && code.startsWith('0.')) this.#onRequest(from, packet);
    // Any other confirmable message, such as a ping, is rejected with a reset.
    else if (packet.confirmable) this.#socket.send(from, generate({ code: '0.00', reset: true, messageId }));
  }

  /** Sends a confirmable message, up to five times. */
  confirm(to: string, token: Buffer, response: CoapResponse): Promise<Confirmation> {
    const { clock, random } = this.#context;
    let messageId = this.#nextId();
    while (this.#unconfirmed.has(`${to} ${messageId}`)) messageId = this.#nextId();
    const key = `${to} ${messageId}`;
    const bytes = generate({ ...toPacket(response, token, messageId), confirmable: true });
    return new Promise((resolve) => {
      let cancel: CancelTimer | undefined;
      const finish = (confirmation: Confirmation): void => {
        cancel?.();
        this.#unconfirmed.delete(key);
        resolve(confirmation);
      };
      const send = (attemptsLeft: number, waitMs: number): void => {
        if (attemptsLeft === 0) {
          finish('silent');
          return;
        }
        cancel = clock.setTimer(after(clock.now(), waitMs), () => send(attemptsLeft - 1, 2 * waitMs));
        this.#socket.send(to, bytes);
      };
      this.#unconfirmed.set(key, finish);
      // The defaults of RFC 7252: four retransmissions, and a first timeout of two to three seconds that doubles.
      send(5, 2000 + random.below(1000));
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const finish of this.#unconfirmed.values()) finish('silent');
  }

  #onRequest(from: string, request: ParsedPacket): void {
    // The key includes the token, because a device that restarts may reuse a message id.
    const key = `${from} ${request.messageId} ${request.token.toString('latin1')}`;
    const cached = this.#responses.get(key);
    if (cached !== undefined) {
      this.#context.counters.repeated += 1;
      if (cached !== 'open' && request.confirmable) this.#respond(from, request, cached);
      return;
    }
    const finish = (response: CoapResponse): void => {
      if (this.#shouldWithholdResponse(request, response)) return this.#responses.delete(key);
      this.#responses.set(key, response);
      return this.#respond(from, request, response);
    };
    const response = this.#serve(from, request);
    if (!(response instanceof Promise)) {
      finish(response);
      return;
    }
    this.#responses.set(key, 'open');
    if (!request.confirmable || this.#mustStoreBeforeAck(request)) {
      void response.then(finish);
      return;
    }
    // If the response is slow, an empty ACK stops the device's retransmissions, and the response follows separately
    // (section 5.2.2).
    const { clock } = this.#context;
    let onResponse = finish;
    const cancel = clock.setTimer(after(clock.now(), piggybackMs), () => {
      if (this.#isStopped) return;
      onResponse = (late) => this.#respondSeparately(from, request, late);
      finish(emptyAck);
    });
    void response.then((resolved) => {
      cancel();
      return onResponse(resolved);
    });
  }

  #respondSeparately(to: string, request: ParsedPacket, response: CoapResponse): void {
    if (this.#isStopped) return;
    // The address of an unauthenticated client can be spoofed, so its response is not retransmitted.
    if (response.code === '4.01' || this.#unconfirmed.size >= this.#context.settings.clientsMax) {
      this.#respond(to, { ...request, confirmable: false }, response);
      return;
    }
    void this.confirm(to, request.token, response).then((confirmation) => {
      if (confirmation !== 'silent' || this.#isStopped) return undefined;
      return this.#context.reportRefusal('timedOut', to, 'it did not acknowledge a late response');
    });
  }

  /**
   * Whether the request may be acknowledged only after it is stored. With `withholdsAcks`, a device must
   * be able to rely on any ACK of a report, even an empty one, to mean that the report is stored.
   */
  #mustStoreBeforeAck({ code }: ParsedPacket): boolean {
    return code !== '0.01' && this.#context.settings.withholdsAcks?.() === true;
  }

  /**
   * Whether to suppress a 5.03 response, so that the device retransmits its report instead of taking the ACK for
   * success. This excludes block-wise uploads, whose last block cannot be repeated alone.
   */
  #shouldWithholdResponse(request: ParsedPacket, { code }: CoapResponse): boolean {
    const isReport = request.confirmable && findBlock(request, 'Block1') === undefined;
    return code === '5.03' && isReport && this.#mustStoreBeforeAck(request);
  }

  #respond(to: string, { confirmable, messageId, token }: ParsedPacket, response: CoapResponse): void {
    const packet = toPacket(
      response,
      response === emptyAck ? noPayload : token,
      confirmable ? messageId : this.#nextId(),
    );
    packet.ack = confirmable;
    this.#socket.send(to, generate(packet));
  }

  #nextId(): number {
    this.#lastId = (this.#lastId + 1) & 0xff_ff;
    return this.#lastId;
  }
}

/** EXCHANGE_LIFETIME of RFC 7252. */
const exchangeLifetimeMs = 247_000;
/**
 * How long to wait for a response that can be piggybacked on the ACK. A device retransmits after two seconds at the
 * earliest.
 */
const piggybackMs = 1000;
/** Max size of a message without its payload: header, token and options. */
const headBytesMax = 1024;
const emptyAck: CoapResponse = { code: '0.00' };
const noPayload = Buffer.alloc(0);

function toPacket({ code, options = [], payload }: CoapResponse, token: Buffer, messageId: number): Packet {
  return {
    code,
    token,
    messageId,
    options: [...options],
    payload: payload === undefined ? noPayload : Buffer.from(payload),
  };
}

function readPacket(bytes: Uint8Array): ParsedPacket | string {
  try {
    // Each byte can be a separate option, so limit the parser's work: it gets only the max size of the options, plus
    // one byte of the payload.
    const head = bytes.subarray(0, headBytesMax + 1);
    const packet = parse(Buffer.from(head));
    const { length } = packet.token;
    // The low four bits of the first byte declare the token length.
    if (length > 8 || length !== ((bytes[0] ?? 0) & 15)) return 'the token has a wrong length';
    const payloadStart = head.length - packet.payload.length;
    if (payloadStart > headBytesMax) return `its options have more than ${headBytesMax} bytes`;
    return head.length === bytes.length ? packet : { ...packet, payload: Buffer.from(bytes.subarray(payloadStart)) };
  } catch (error) {
    return errorText(error);
  }
}
