import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import type { AcceptedHandshake, DeviceLogin, Framing, WebSocketHandshake } from './device.ts';

/** A protocol as two functions. Each may throw to refuse one frame or command; the error's message is the reason. */
export interface ProtocolDefinition<State = Record<string, unknown>> {
  /** The product of devices that are named by their id alone. @defaultValue 'device' */
  readonly product?: string;
  /** The name in logs. @defaultValue the product */
  readonly name?: string;
  /** How a TCP stream is split into frames, unless the listener specifies it. */
  readonly frame?: Framing;
  /** The first message of each connection must have `login`. @defaultValue false */
  readonly needsLogin?: boolean;
  /** The WebSocket subprotocols that it speaks, the preferred one first. A client that offers only others is refused. */
  readonly subprotocols?: readonly string[];
  /**
   * Finds the id of the device in the handshake of a WebSocket. The device is online, and gets commands, before its
   * first frame, and its frames need not name it. Without a result, the client is refused with 404.
   */
  readonly identify?: (handshake: WebSocketHandshake) => string | undefined;
  /** Topic filters, for a protocol that reads `context.topic`. */
  readonly filters?: readonly string[];
  /** Which device each of these topics belongs to, for the permissions at a broker. */
  readonly topics?: readonly TopicOwner[];
  /**
   * Decodes one frame. `frame` is a copy that the function may keep. If it is async, the connection's next frame waits for
   * it, for up to 10 s. So return a `request` for whatever may need a reply of the same device.
   */
  decode(frame: Uint8Array, context: DecodeContext<State>): DecodedFrame | Promise<DecodedFrame>;
  /** Encodes a command. Without it, the devices have no commands. */
  encode?(command: FrameCommand<State>): Uint8Array | string | CommandFrame;
}

type DecodedFrame = FrameMessage | readonly FrameMessage[] | undefined;

/** The context of a frame that is passed to `decode`. */
export interface DecodeContext<State> {
  /** The frame as UTF-8. */
  readonly text: string;
  /** The frame, for reading numbers. */
  readonly view: DataView;
  /** The MQTT topic, or the path of HTTP and CoAP. */
  readonly topic: string;
  readonly remote: string;
  /** The path, headers and subprotocol of a WebSocket. */
  readonly handshake: AcceptedHandshake | undefined;
  /** An object for each connection, empty at first. Keep it small. */
  readonly state: Partial<State>;
}

/**
 * The content of a frame about one device. All given fields apply. A message with only a device counts as a heartbeat.
 */
export interface FrameMessage {
  /** The device that the frame is about. @defaultValue the device that has logged in */
  readonly device?: string | number;
  readonly product?: string;
  /** The parent that carries the message: its id, or `true` for the device that has logged in. */
  readonly via?: string | number | true;
  /** Logs the connection in as this device. `refusal` is sent if the directory refuses it. */
  readonly login?: true | (Omit<DeviceLogin, 'device'> & { readonly refusal?: Uint8Array | string });
  readonly online?: boolean;
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly event?: string;
  readonly data?: unknown;
  /**
   * The reply to the command with this id or, without an id, to the last one sent. With `more`, further parts follow.
   */
  readonly reply?: {
    readonly id?: string | number;
    readonly output?: unknown;
    readonly error?: unknown;
    readonly more?: boolean;
  };
  /** A request to a service, which is made when the message was accepted. Later frames do not wait for the response. */
  readonly request?: FrameRequest;
  /** Sent to the device when the message was accepted. */
  readonly send?: Uint8Array | string;
  /** The objects in `properties` have only the fields that have changed. The latest values keep the others. */
  readonly partial?: boolean;
  readonly timeMs?: number;
  readonly onlineForMs?: number;
}

/** A request of a device, which a handler of `node.devices.respond` answers. */
export interface FrameRequest {
  readonly name: string;
  readonly input?: unknown;
  /** Encodes the result of the handler, or the `error` if there is one. Without a frame, the device gets no response. */
  readonly respond: (result: {
    readonly output: unknown;
    readonly error: { readonly code: string; readonly message: string } | undefined;
  }) => Uint8Array | string | undefined;
}

/** A command, as `encode` gets it. */
export interface FrameCommand<State> {
  readonly product: string;
  readonly device: string;
  /** The id of the parent. */
  readonly via: string | undefined;
  readonly name: string;
  readonly input: unknown;
  /** Numbers the commands of the connection, from 1. Derive the command id from it. */
  readonly sequence: number;
  /** The path, headers and subprotocol of a WebSocket. */
  readonly handshake: AcceptedHandshake | undefined;
  readonly state: Partial<State>;
}

/**
 * An encoded command with options. If `encode` returns only bytes or a string, the next reply without an id belongs to
 * the command.
 */
export interface CommandFrame {
  readonly frame: Uint8Array | string;
  /** The id that the reply will have. */
  readonly id?: string | number;
  /** False: the device sends no reply. @defaultValue true */
  readonly reply?: boolean;
  /** The MQTT topic of the command. @defaultValue {product}/{device}/command/{name} */
  readonly topic?: string;
  /** Longest wait for the reply. */
  readonly timeoutMs?: number;
}
