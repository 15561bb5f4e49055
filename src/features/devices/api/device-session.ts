/** The types and options of `devices.connect` and `devices.respond`. */
import { quotaFields } from '../../../cluster/access/quota-fields.ts';
import type { Given } from '../../../config/field.ts';
import { boolean, callback, duration, fields, map, secret, text, time } from '../../../config/kinds.ts';
import { methodOptions, signal } from '../../../config/method-options.ts';
import type { DeviceLogin } from './device.ts';

/** The untyped forms of the methods in `ProductSessions`. */
export interface DeviceSessions {
  connect(product: string, id: string, options?: DeviceSessionOptions): Promise<DeviceSession>;
  respond(product: string, handlers: DeviceHandlers, options?: DeviceRespondOptions): DeviceResponder;
}

/** What the handler of a command or of a request gets besides its input. */
export interface DeviceContext {
  /** `product/id`. */
  readonly device: string;
  /** The id of the device within its product. */
  readonly id: string;
  /** Aborted when nobody waits for the result any more. */
  readonly signal: AbortSignal;
}

/** The handlers of commands or requests, by name. A handler returns the output, or throws to refuse. */
export type DeviceHandlers = Readonly<Record<string, (input: unknown, context: DeviceContext) => unknown>>;

/** The handlers that `devices.respond` has registered. */
export interface DeviceResponder extends AsyncDisposable {
  /** Resolves when every live node knows the handlers. */
  ready(): Promise<void>;
  /** No handler is called after this returns. */
  stop(): void;
}

/** Why a session has ended. */
export interface DeviceSessionEnd {
  /**
   * - `left` and `lost`: the program has closed it.
   * - `taken-over`: the device has connected again, at any node.
   * - `kicked`: the device was kicked, removed or disabled, has a new secret, or its tenant has changed.
   * - `overloaded`: its reports could not be stored for a minute, or the node is short of memory.
   * - `stopping`: the node stops.
   */
  readonly reason: 'left' | 'lost' | 'taken-over' | 'kicked' | 'overloaded' | 'stopping';
  /** The reason as a sentence for logs. */
  readonly message: string;
}

/** The connection of one device to the cluster. */
export interface DeviceSession extends AsyncDisposable {
  /** `product/id`. */
  readonly device: string;
  /** Resolves when the session has ended for any reason. Close the device's socket then. Never rejects. */
  readonly closed: Promise<DeviceSessionEnd>;
  /**
   * Publishes the values of properties, in the order of the calls, and retries through a failover. Resolves when they are
   * as safe as an acknowledged MQTT report, and earlier calls have settled, so acknowledge them then.
   * Rejects with `invalid-value` if they can never be accepted, with `overloaded` if 10,000 messages wait, and with
   * `unavailable` if the session ends first.
   */
  report(properties: Readonly<Record<string, unknown>>, options?: DeviceReportOptions): Promise<void>;
  /** Like `report`, for an event. */
  event(name: string, data?: unknown, options?: DeviceEventOptions): Promise<void>;
  /**
   * Sends a request to a handler of `devices.respond`, and resolves with its output. It neither waits for earlier reports
   * nor holds back later ones. The cluster answers `wanted`, `firmware` and `file` itself. Rejects like `bus.request`,
   * and with `overloaded` if the device has eight open requests.
   */
  request(name: string, input?: unknown, options?: DeviceRequestOptions): Promise<unknown>;
  /** Opens the session of a child, which is a device behind this one. It ends with this session at the latest. */
  connect(product: string, id: string, options?: ChildSessionOptions): Promise<DeviceSession>;
  /**
   * Waits for the pending reports, and takes the device offline with this reason. Idempotent, and never rejects. Use
   * `lost` if the connection has broken.
   */
  close(reason?: 'left' | 'lost'): Promise<void>;
}

export const handlersField = map(callback<DeviceHandlers[string]>());

export const childSessionOptions = methodOptions({
  /**
   * Carry out the commands to the device. The result is the device's reply, and an error is its refusal. A command without
   * a handler fails as `invalid`. Desired values arrive as the command `write`.
   */
  commands: handlersField,
  /** Closes the session, or ends the wait for it. */
  signal: signal(),
});

/** Options of `session.connect`. */
export type ChildSessionOptions = Given<typeof childSessionOptions>;

const presentedSecret = secret({ min: 0 });

export const sessionOptions = methodOptions({
  ...childSessionOptions.shape,
  /**
   * What the device has presented, which the directory checks like the login of an MQTT device. A login with none of its
   * fields is wrong. Without `login`, a device that has secrets is refused.
   */
  login: fields({
    /** Must be the device's secret `password`. */
    secret: presentedSecret,
    /** Must be the device's secret `accessToken`. */
    token: presentedSecret,
    /** Checks a signature with the stored secrets of the device. */
    verify: callback<NonNullable<DeviceLogin['verify']>>(),
  }),
  /** The address of the device, for logs and for the limit on wrong secrets. */
  remote: text({ defaultValue: 'unknown' }),
  /** Limits for the device together with its children. Above `messagesPerSecondMax`, reports are slowed down. */
  quotas: quotaFields,
});

/** Options of `devices.connect`. */
export type DeviceSessionOptions = Given<typeof sessionOptions>;

export const eventOptions = methodOptions({
  /** When it was measured or has happened. @defaultValue now */
  time: time(),
  /**
   * The id that the device has given the message, and gives no other. Streams, rules and bridges take a message with the
   * same id and content only once, also from a later session. Other subscribers get each repeat.
   */
  id: text(),
  /** Ends the wait. The message may still be published. */
  signal: signal(),
});

/** Options of `session.event`. */
export type DeviceEventOptions = Given<typeof eventOptions>;

export const reportOptions = methodOptions({
  ...eventOptions.shape,
  /** The objects among the properties have only the fields that have changed. @defaultValue false */
  partial: boolean(),
});

/** Options of `session.report`. */
export type DeviceReportOptions = Given<typeof reportOptions>;

export const requestOptions = methodOptions({
  /** Longest wait for the response. */
  timeoutMs: duration({ defaultValue: '10s' }),
  /** Ends the wait. */
  signal: signal(),
});

/** Options of `session.request`. */
export type DeviceRequestOptions = Given<typeof requestOptions>;

export const respondOptions = methodOptions({
  /** Stops the responder. */
  signal: signal(),
});

/** Options of `devices.respond`. */
export type DeviceRespondOptions = Given<typeof respondOptions>;
