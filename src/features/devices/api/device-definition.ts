import type { TopicOwner } from '../../../cluster/access/topic-owners.js';
import type { DeviceLogin, Framing } from './device.js';

/** A protocol as two functions. Each of them throws to refuse one frame or command; the text of the error is the reason. */
export interface ProtocolDefinition<State = Record<string, unknown>> {
  /** The product of devices that are named by their id alone. @defaultValue 'device' */
  readonly product?: string;
  /** For logs. @defaultValue the product */
  readonly name?: string;
  /** How TCP bytes are cut, if the listener does not say it. */
  readonly frame?: Framing;
  /** The first message of each connection must have `login`. @defaultValue false */
  readonly needsLogin?: boolean;
  /** Topic filters, for a protocol that reads `context.topic`. */
  readonly filters?: readonly string[];
  /** Which device each of these topics belongs to, for the permissions at a broker. */
  readonly topics?: readonly TopicOwner[];
  /** The frame is the function's own copy. */
  decode(frame: Uint8Array, context: DecodeContext<State>): FrameMessage | readonly FrameMessage[] | undefined;
  /** Without it the devices have no commands. */
  encode?(command: FrameCommand<State>): Uint8Array | string | CommandFrame;
}

/** What `decode` knows besides the bytes. */
export interface DecodeContext<State> {
  /** The frame as UTF-8. */
  readonly text: string;
  /** The frame, for reading numbers. */
  readonly view: DataView;
  /** The MQTT topic, or the path of HTTP and CoAP. */
  readonly topic: string;
  readonly remote: string;
  /** An object for each connection, empty at first. Keep it small. */
  readonly state: Partial<State>;
}

/** What a frame says about one device. All given fields apply; a device alone is a sign of life. */
export interface FrameMessage {
  /** The device that the frame is about. @defaultValue the device that has logged in */
  readonly device?: string | number;
  readonly product?: string;
  /** The parent that carries the message: its id, or `true` for the device that has logged in. */
  readonly via?: string | number | true;
  /** The connection is this device. `refusal` is sent if the directory says no. */
  readonly login?: true | (Omit<DeviceLogin, 'device'> & { readonly refusal?: Uint8Array | string });
  readonly online?: boolean;
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly event?: string;
  readonly data?: unknown;
  /** The answer to the command with this id; without an id, to the one that was sent last. With `more`, further parts follow. */
  readonly reply?: {
    readonly id?: string | number;
    readonly output?: unknown;
    readonly error?: unknown;
    readonly more?: boolean;
  };
  /** Sent to the device when the message was accepted. */
  readonly send?: Uint8Array | string;
  /** The objects in `properties` have only the fields that have changed. The latest values keep the others. */
  readonly partial?: boolean;
  readonly timeMs?: number;
  readonly onlineForMs?: number;
}

/** A command, as `encode` gets it. */
export interface FrameCommand<State> {
  readonly product: string;
  readonly device: string;
  /** The id of the parent. */
  readonly via: string | undefined;
  readonly name: string;
  readonly input: unknown;
  /** Counts the commands of the connection from 1. Make the id from it. */
  readonly sequence: number;
  readonly state: Partial<State>;
}

/** A command with details. With bytes or a string alone, the next reply without an id is the answer. */
export interface CommandFrame {
  readonly frame: Uint8Array | string;
  /** The id that the reply will have. */
  readonly id?: string | number;
  /** False: the device sends no reply. @defaultValue true */
  readonly reply?: boolean;
  /** For MQTT. @defaultValue {product}/{device}/command/{name} */
  readonly topic?: string;
  /** Longest wait for the reply. */
  readonly timeoutMs?: number;
}
