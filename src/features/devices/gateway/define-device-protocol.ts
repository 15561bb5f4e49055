import { isBytes } from '../../../base/data.ts';
import { readField } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { bytesToText } from '../../../base/text.ts';
import type { CommandFrame, DecodeContext, ProtocolDefinition } from '../api/device-definition.ts';
import type {
  AcceptedHandshake,
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
} from '../api/device.ts';
import { addItems, findDeviceByName, frameToMessage, type ConnectionIdentity } from './frame-items.ts';
import { boolean, callback, code, having, list, text } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { framingField } from '../network/framing/framing-field.ts';

/**
 * Creates a protocol from a function that decodes frames and one that encodes commands. Throws `invalid-options`.
 *
 * @example
 * const protocol = defineDeviceProtocol({
 *   product: 'sensor',
 *   frame: { size: 2 },
 *   decode: (_, { view }) => ({ device: view.getUint8(0), properties: { temperature: view.getInt8(1) / 2 } }),
 * });
 */
export function defineDeviceProtocol<State = Record<string, unknown>>(
  definition: ProtocolDefinition<State>,
): DeviceProtocol {
  // The two functions may be methods of a class.
  const given = { ...definition, decode: readField(definition, 'decode'), encode: readField(definition, 'encode') };
  const options = definitionFields.read('defineDeviceProtocol', given);
  const { product, name = product, frame, needsLogin, filters, topics, subprotocols, identify } = options;
  return {
    name,
    frame,
    needsLogin,
    filters,
    topics,
    subprotocols,
    identify:
      identify &&
      ((handshake) => {
        const id = identify(handshake);
        return id === undefined ? undefined : { product, id };
      }),
    decode: ({ topic, payload }, client) => {
      const connection = connectionOf(client);
      const bytes = new Uint8Array(payload);
      try {
        const decoded = definition.decode(bytes, new FrameContext<State>(bytes, topic, client, connection.state));
        return decoded instanceof Promise
          ? toItemsLater(decoded, product, connection)
          : toItems(decoded, product, connection);
      } catch (error) {
        return thrownToFault(error);
      }
    },
    // Matches the default command topic, `{product}/{device}/command/{name}`.
    findCommandTarget: (filter) => findDeviceByName(/^([^/+#]+\/[^/+#]+)\/command\/[^/]+$/.exec(filter)?.[1]),
    grantsFilter: () => filters !== undefined,
    encode: (device, command, client) => {
      try {
        return encode(
          definition,
          device,
          command,
          client === undefined ? createConnection(undefined) : connectionOf(client),
        );
      } catch (error) {
        return toPayloadError(error);
      }
    },
  };
}

const definitionFields = methodOptions({
  product: text({ defaultValue: 'device' }),
  name: text(),
  frame: framingField,
  needsLogin: boolean({ defaultValue: false }),
  subprotocols: list(text()),
  identify: callback<NonNullable<ProtocolDefinition['identify']>>(),
  filters: list(text()),
  topics: code<NonNullable<ProtocolDefinition['topics']>>('an array of { topic, device }', Array.isArray),
  decode: having(callback(), { required: true }),
  encode: callback(),
});

interface ConnectionState extends ConnectionIdentity {
  readonly handshake: AcceptedHandshake | undefined;
  readonly state: object;
  sequence: number;
}

/**
 * State of each connection. Shared by all protocols, so that connections keep their login when a listener gets a new
 * version of its protocol.
 */
const connections = new WeakMap<DeviceClient, ConnectionState>();

function connectionOf(client: DeviceClient): ConnectionState {
  const existing = connections.get(client);
  if (existing !== undefined) return existing;
  const connection = createConnection(client);
  connections.set(client, connection);
  return connection;
}

function createConnection(client: DeviceClient | undefined): ConnectionState {
  const handshake = client?.handshake;
  const device = handshake?.device ?? findDeviceByName(client?.user);
  return { device, handshake, isPooled: client?.isPooled === true, state: {}, sequence: 0 };
}

function encode<State>(
  definition: ProtocolDefinition<State>,
  device: DeviceRef,
  command: DeviceCommand,
  connection: ConnectionState,
): EncodedCommand {
  const { name, input, via } = command;
  connection.sequence += 1;
  const { state, sequence, handshake } = connection;
  const result = definition.encode?.({
    product: device.product,
    device: device.id,
    via: via?.id,
    name,
    input,
    sequence,
    handshake,
    state,
  });
  if (result === undefined) throw new TypeError('the protocol does not have this command');
  const { frame, id, reply, topic, timeoutMs }: CommandFrame =
    typeof result === 'string' || isBytes(result) ? { frame: result } : result;
  const carrier = via ?? device;
  const message = { ...frameToMessage(frame, topic ?? `${carrier.product}/${carrier.id}/command/${name}`), timeoutMs };
  if (reply === false) return { ...message, reply: 'none' };
  // `next` means that the next reply without an id belongs to this command.
  return id === undefined ? { ...message, reply: 'next' } : { ...message, commandId: String(id) };
}

type DecodedFrame = Awaited<ReturnType<ProtocolDefinition['decode']>>;

function toItems(decoded: DecodedFrame, product: string, connection: ConnectionIdentity): readonly DecodedItem[] {
  const items: DecodedItem[] = [];
  const messages = decoded ?? [];
  for (const message of Array.isArray(messages) ? messages : [messages]) addItems(items, message, product, connection);
  return items;
}

async function toItemsLater(
  decoding: Promise<DecodedFrame>,
  product: string,
  connection: ConnectionIdentity,
): Promise<Decoded> {
  try {
    return toItems(await decoding, product, connection);
  } catch (error) {
    // A service that is unavailable for now says nothing about the frame, which must be decoded again.
    if (isTransient(error)) throw error;
    return thrownToFault(error);
  }
}

/**
 * `decode` refuses a frame by throwing, but some types of errors indicate a bug. The gateway logs their stack from a
 * non-enumerable `cause`, so the result stays plain data.
 */
function thrownToFault(error: unknown): DeviceFault {
  const isBug = error instanceof TypeError || error instanceof ReferenceError;
  return isBug ? Object.defineProperty(toPayloadError(error), 'cause', { value: error }) : toPayloadError(error);
}

function toPayloadError(error: unknown): DeviceFault {
  return { fault: 'payload-invalid', why: (error instanceof Error ? error.message : String(error)).slice(0, 300) };
}

/** Computes `text` and `view` lazily, so that only protocols that use them pay for them. */
class FrameContext<State> implements DecodeContext<State> {
  readonly topic: string;
  readonly remote: string;
  readonly handshake: AcceptedHandshake | undefined;
  readonly state: Partial<State>;
  readonly #frame: Uint8Array;

  constructor(frame: Uint8Array, topic: string, client: DeviceClient, state: Partial<State>) {
    this.#frame = frame;
    this.topic = topic;
    this.remote = client.remote;
    this.handshake = client.handshake;
    this.state = state;
  }

  get text(): string {
    return bytesToText(this.#frame);
  }

  get view(): DataView {
    return new DataView(this.#frame.buffer, this.#frame.byteOffset, this.#frame.length);
  }
}
