import type { NamedOption, ParsedPacket } from 'coap-packet';
import type { DatagramSocket } from '../../../../io/transport/datagrams.ts';
import type { MessageOutcome, RequestRoute, TransportMessage } from '../../api/device.ts';
import type { WaitingCommand } from '../clients/command-box.ts';
import { type Accept, type ComponentContext, isAccepted } from '../clients/component-context.ts';
import type { RequestClient } from '../clients/request-client.ts';
import { type FoundClient, RequestClients } from '../clients/request-clients.ts';
import { withRouteLogin } from '../clients/request-route.ts';
import type { DatagramService } from '../clients/socket-component.ts';
import { noHeaders } from '../framing/topic-line.ts';
import { BlockTransfers } from './block-transfers.ts';
import { CoapEndpoint } from './coap-endpoint.ts';
import { type BodyKind, chooseFormat, findFormat, isReadable, octets, writeBody } from './coap-formats.ts';
import { CoapObserver } from './coap-observer.ts';
import {
  blockBytesMax,
  blockOption,
  type CoapResponse,
  findBlock,
  findNumber,
  hasUnknownOption,
  numberOption,
  readStrings,
} from './coap-options.ts';

interface Request {
  readonly from: string;
  readonly packet: ParsedPacket;
  readonly client: RequestClient;
  readonly route: RequestRoute;
  /** The sender's address with the path and query. Block-wise transfers and observations are stored under it. */
  readonly key: string;
  /** The block size that the client accepts. */
  readonly size: number;
}

/** Passed along with a message. The gateway leaves the response body in it, or the reason for a refusal (`why`). */
type ResponseSlot = NonNullable<TransportMessage['response']>;

/**
 * Max bytes of a file chunk in one response. It is small because each client's body stays in memory until its last
 * block is fetched.
 */
const chunkBytesMax = 16_384;

/** The negotiated format and block size of a response body. */
interface BodyEncoding extends Pick<Request, 'key' | 'size'> {
  readonly format: number;
  readonly kind: BodyKind;
}

/**
 * Serves devices by CoAP. The path is the topic: POST and PUT send a message to the gateway, and GET fetches or
 * observes commands. `CoapEndpoint` handles acknowledgements and retransmission below it. Requests with the same
 * credentials share one `RequestClient` and its `commandQueue`.
 *
 * Codes used here: 2.04 Changed, 2.05 Content, 4.02 Bad Option, 4.05 Method Not Allowed, 4.06 Not Acceptable and 4.15
 * Unsupported Content-Format.
 */
export class CoapService implements DatagramService {
  readonly #context: ComponentContext;
  readonly #endpoint: CoapEndpoint;
  readonly #clients: RequestClients;
  readonly #blocks: BlockTransfers;
  readonly #observers = new Map<string, CoapObserver>();
  /** The last value of the Observe option, a 24-bit counter by which a client orders notifications. */
  #sequence = 1;

  constructor(context: ComponentContext, accept: Accept, socket: DatagramSocket) {
    this.#context = context;
    this.#endpoint = new CoapEndpoint(context, socket, (from, packet) => this.#serve(from, packet));
    this.#clients = new RequestClients(context, accept);
    this.#blocks = new BlockTransfers(context);
  }

  onDatagram(from: string, bytes: Uint8Array): void {
    this.#endpoint.onDatagram(from, bytes);
  }

  stop(): void {
    this.#clients.stop();
    for (const observer of this.#observers.values()) observer.end();
    this.#endpoint.stop();
  }

  #serve(from: string, packet: ParsedPacket): CoapResponse | Promise<CoapResponse> {
    if (hasUnknownOption(packet)) return { code: '4.02' };
    // The method codes are GET 0.01, POST 0.02 and PUT 0.03, so this refuses all other methods.
    if (packet.code > putCode) return { code: '4.05' };
    const query = readStrings(packet, 'Uri-Query');
    const findQueryValue = (name: string): string | undefined =>
      query.find((one) => one.startsWith(name))?.slice(name.length);
    const { settings } = this.#context;
    const path = readStrings(packet, 'Uri-Path').join('/');
    const getMethod = findNumber(packet, 'Observe') === undefined ? 'fetch' : 'observe';
    const method = packet.code === getCode ? getMethod : 'send';
    const route = settings.findRoute?.({ path, method, findQuery: (name) => findQueryValue(`${name}=`) }) ?? {
      topic: path,
    };
    const serve = (client: FoundClient): CoapResponse | Promise<CoapResponse> => {
      if (typeof client === 'string') return refuse(client);
      const key = `${from} ${path}?${query.join('&')}`;
      const block = findBlock(packet, 'Block2');
      // A later block of a large response, whose body was stored when its first block was sent.
      if (block !== undefined && block.index > 0) return this.#blocks.download(key, block);
      const request = { from, packet, client, route, key, size: block?.size ?? blockBytesMax };
      // The device protocol can turn a GET into a message for the gateway, such as a query for the device's settings.
      // The route then has the payload of that message.
      return method === 'send' || route.payload !== undefined ? this.#forwardMessage(request) : this.#poll(request);
    };
    const credentials = {
      remote: from,
      user: findQueryValue('user='),
      password: findQueryValue('password='),
      certificate: undefined,
    };
    const found = this.#clients.find(withRouteLogin(credentials, route, settings));
    return found instanceof Promise ? found.then(serve) : serve(found);
  }

  /** Passes a message of a device to the gateway, and converts the outcome to a response. */
  #forwardMessage(request: Request): CoapResponse | Promise<CoapResponse> {
    const { packet, client, route } = request;
    const { topic } = route;
    const format = findNumber(packet, 'Content-Format');
    const block = findBlock(packet, 'Block1');
    const bytes = new Uint8Array(packet.payload.buffer, packet.payload.byteOffset, packet.payload.length);
    const payload = block === undefined ? bytes : this.#blocks.upload(request, block, bytes);
    // The upload is incomplete or has failed, so this is the CoAP response to the block rather than the whole body.
    if ('code' in payload) return payload;
    if (payload.length > this.#context.settings.messageBytesMax) return this.#blocks.refuseSize(request.from);
    const response: ResponseSlot = { bytesMax: chunkBytesMax };
    const finish = (outcome: MessageOutcome): CoapResponse => {
      if (!isAccepted(outcome)) {
        // The sender's address can be spoofed. Truncate the reason, so that an attacker cannot use small requests to
        // direct large responses at a victim.
        const result = refuse(outcome, response.why?.slice(0, Math.min(200, 2 * (topic.length + bytes.length))));
        const isUnsupportedFormat =
          outcome === 'payload-invalid' && this.#context.settings.isJson === true && !isReadable(format);
        return isUnsupportedFormat ? { code: '4.15' } : result;
      }
      const result = this.#toResponse(request, response);
      return block === undefined ? result : withOptions(result, blockOption('Block1', block));
    };
    const outcome = client.onMessage({
      topic,
      payload: route.payload ?? payload,
      format: findFormat(format),
      qos: packet.confirmable ? 1 : 0,
      headers: noHeaders,
      response,
    });
    return typeof outcome === 'string' ? finish(outcome) : outcome.then(finish);
  }

  #toResponse(request: Request, { body: payload, isBytes }: ResponseSlot): CoapResponse {
    const code = request.packet.code === getCode ? contentCode : '2.04';
    if (payload === undefined || payload.length === 0) return { code };
    if (isBytes === true) {
      // Copy the bytes, so that a larger underlying buffer is not retained while the client fetches the blocks.
      return this.#blocks.offer(request.key, { code, body: new Uint8Array(payload), format: octets }, request.size);
    }
    const encoding = this.#findEncoding(request, false);
    if (encoding === undefined) return notAcceptable;
    const { key, size, format, kind } = encoding;
    const body = writeBody({ topic: '', payload, qos: 0, headers: noHeaders }, format, kind);
    return this.#blocks.offer(key, { code, body, format }, size);
  }

  #findEncoding({ packet, key, size }: Request, hasTopic: boolean): BodyEncoding | undefined {
    const kind = { isJson: this.#context.settings.isJson === true, hasTopic };
    const format = chooseFormat(findNumber(packet, 'Accept'), kind);
    return format === undefined ? undefined : { key, size, format, kind };
  }

  /**
   * Serves a GET for commands. An Observe option of 0 starts an observation, and 1 cancels it. Without the option, the
   * response has the oldest waiting command, if any.
   */
  #poll(request: Request): CoapResponse {
    const { packet, client, route, key, from } = request;
    const { topic: path } = route;
    const observe = findNumber(packet, 'Observe');
    if (observe !== undefined) this.#observers.get(key)?.end();
    if (observe === 1) return noCommand;
    // A device needs the topic of a command to know which command it is, so the body includes it. The exception is a
    // protocol that has its own body format for commands.
    const encoding = this.#findEncoding(request, this.#context.settings.hasTopics && route.isOwnForm !== true);
    if (encoding === undefined) return notAcceptable;
    const outcome = client.onPoll(path);
    if (outcome !== 'taken') return refuse(outcome);
    if (observe === 0) {
      return this.#context.hasCapacity(this.#observers.size, from)
        ? this.#observe(request, encoding)
        : refuse('overloaded');
    }
    const command = client.commandQueue.take(path);
    return command === undefined
      ? noCommand
      : withOptions(this.#toCommandResponse(encoding, command, command.resolve), notCached);
  }

  #observe({ from, packet, client, route, key }: Request, encoding: BodyEncoding): CoapResponse {
    // Copy the token. The packet is a slice of a large buffer, which an observer must not retain.
    const token = Buffer.from(Uint8Array.from(packet.token).buffer);
    const observer = new CoapObserver(this.#context, {
      commandQueue: client.commandQueue,
      path: route.topic,
      notify: (command, onFetched) =>
        this.#endpoint.confirm(
          from,
          token,
          this.#toNotification(this.#toCommandResponse(encoding, command, onFetched)),
        ),
      onEnd: () => void this.#observers.delete(key),
    });
    this.#observers.set(key, observer);
    // All notifications have the format of the first response (RFC 7641, section 4.2).
    return this.#toNotification({ code: contentCode, options: [numberOption('Content-Format', encoding.format)] });
  }

  #toCommandResponse(
    { key, size, format, kind }: BodyEncoding,
    { message }: WaitingCommand,
    onFetched: () => void,
  ): CoapResponse {
    return this.#blocks.offer(
      key,
      { code: contentCode, body: writeBody(message, format, kind), format, onFetched },
      size,
    );
  }

  /**
   * Adds the options of a notification. A client registers again when Max-Age has passed, which keeps its device
   * online.
   */
  #toNotification(result: CoapResponse): CoapResponse {
    this.#sequence = (this.#sequence + 1) & 0xff_ff_ff;
    // Half of `onlineForMs`, in seconds.
    const maxAgeSeconds = Math.ceil(this.#context.settings.onlineForMs / 2000);
    return withOptions(result, numberOption('Observe', this.#sequence), numberOption('Max-Age', maxAgeSeconds));
  }
}

const [getCode, putCode, contentCode] = ['0.01', '0.03', '2.05'];
const notAcceptable: CoapResponse = { code: '4.06' };
const notCached = numberOption('Max-Age', 0);
const noCommand: CoapResponse = { code: contentCode, options: [notCached] };
/**
 * The CoAP codes of refusals: Bad Request, Unauthorized, Forbidden and Not Found. Any other refusal is 5.03, Service
 * Unavailable.
 */
const refusalCodes: Readonly<Record<string, string>> = {
  'payload-invalid': '4.00',
  'bad-credentials': '4.01',
  'not-authorized': '4.03',
  'topic-invalid': '4.04',
};

function refuse(outcome: string, why?: string): CoapResponse {
  return { code: refusalCodes[outcome] ?? '5.03', payload: why };
}

function withOptions(result: CoapResponse, ...more: readonly NamedOption[]): CoapResponse {
  return { ...result, options: [...(result.options ?? []), ...more] };
}
