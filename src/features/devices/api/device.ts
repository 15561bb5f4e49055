/**
 * The interfaces between the three layers through which a device talks to a node.
 *
 * - A `NetworkComponent` runs one transport, such as MQTT or TCP, and presents each connection as a `DeviceClient`.
 * - A `DeviceProtocol` translates between the packets of a client and reports, events, replies and commands.
 * - The gateway joins the two. It publishes the decoded messages on the bus, and sends commands to the devices.
 *
 * A client is not a device: one client can carry many devices, which means that it sends their messages and gets their
 * commands. A client takes a device over when it becomes that device's connection in place of another client.
 */
import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import type { Address } from '../../../base/address.ts';
import type { PeerCertificate } from '../../../io/transport/connections.ts';
import type { LoginPass } from './login-pass.ts';
import type { DeviceServiceResponse, DeviceServiceRequest } from './service-requests.ts';
import type { ReportOrder } from './machine/report-order.ts';

/**
 * A listener for one device transport: MQTT, TCP, HTTP, CoAP. It gets `Connections` instead of opening sockets, so that
 * it also runs in the simulator. It knows packets and clients, but no devices and no bus topics.
 */
export interface NetworkComponent {
  readonly kind: string;
  /** The address that it listens on. Before the start, this is the requested address. */
  readonly local: Address;
  /**
   * True if the clients also use topics that belong to no device, as on a broker. Such messages and filters are then
   * not errors.
   */
  readonly isShared?: boolean;
  /**
   * Starts to listen and calls `accept` for each admitted client. `accept` MUST call `client.listen` before it returns
   * and MUST NOT throw. Rejects with `address-in-use`, `unavailable` or `insecure-address`; nothing stays open then.
   */
  start(accept: (client: DeviceClient) => void): Promise<void>;
  /** Disconnects every client and stops listening, within a limited time. Idempotent. */
  stop(): Promise<void>;
  /**
   * Optional counters for statistics and metrics, by name. All of them only grow, except for `connections` and
   * `clients`, which are the open connections and the connected clients.
   */
  stats?(): Readonly<Record<string, number>>;
  /**
   * Returns the connected client with this id. Only a transport whose clients keep their id across connections has it.
   * @internal
   */
  findClient?(clientId: string): ResumableClient | undefined;
}

/** A connected client that can get back the devices of its previous connection. */
export interface ResumableClient {
  /** Calls `resume` of the client's inbox. */
  resumeDevice(origin: DeviceOrigin): void;
}

/** @internal What a report or event keeps when it is repeated. */
export interface MessageStamp {
  /** The id by which streams, rules and bridges drop a repeat. */
  readonly id?: string;
  readonly timeMs: number;
  /** The position among the messages of its device, which decides which values are the latest. */
  readonly order: ReportOrder | undefined;
}

/** @internal Shared by all attempts at a message that this node retries itself. */
export interface MessageAttempts {
  readonly hasOneItem: boolean;
  /** The stamps of its reports and events, by their content. */
  stamps?: Map<string, MessageStamp>;
}

/** Shared by the messages of one connection whose client resends in order. */
export interface ResendState {
  /** True once a message got `retry`. The later ones then get it too, or they would be stored before that one. */
  mustResend: boolean;
}

/** The messages that a transport without acknowledgements has received from one client, and must not lose. */
export interface ClientBacklog {
  /** Set by the gateway. Higher for a client that has connected to this node later. */
  sequence: number;
  /** Resolves when the messages that have arrived so far are handled. Undefined if there is nothing to wait for. */
  whenHandled(): Promise<void> | undefined;
  /** Drops the messages, and closes the client. */
  discard(reason: DisconnectReason): void;
}

/** What a transport needs from the gateway to move a client to another node, or to deliver its backlog. */
export interface ClientInbox {
  /** True if the gateway refuses all further messages of the client. */
  readonly isClosed: boolean;
  /** The connection has ended, but messages that it has brought are still to be handled. */
  onEnded(): void;
  /** Whether a command waits for a reply of the client. */
  readonly awaitsReply: boolean;
  /** Brings a device online that the client had when the cluster ended its previous connection. */
  resume(origin: DeviceOrigin): Promise<void>;
}

/** The request with which a client opens a WebSocket. The client chooses all of it. */
export interface WebSocketHandshake {
  /** The path of the URL without its query, such as `/ocpp/CP-4711`. It is still percent-encoded. */
  readonly path: string;
  /** The headers, by their names in lower case. Only a login gets `authorization`, `proxy-authorization` and `cookie`. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  /** The subprotocols that the client offers, the preferred one first. */
  readonly subprotocols: readonly string[];
}

/** The handshake of an open WebSocket, with its results. */
export interface AcceptedHandshake extends WebSocketHandshake {
  /** The subprotocol that the listener has confirmed. */
  readonly subprotocol: string | undefined;
  /** The device that the protocol's `identify` has found. */
  readonly device: DeviceRef | undefined;
}

/** One client's connection on any device transport. */
export interface DeviceClient {
  /** The client id of the transport. It is not a device id. */
  readonly clientId: string;
  /** The client's network address, for logs only. */
  readonly remote: string;
  /** The user name that the client gave. It is verified only if the component authenticates clients. */
  readonly user: string | undefined;
  /** Set if the client is a WebSocket at a device listener. */
  readonly handshake?: AcceptedHandshake | undefined;
  /**
   * Set if the client is not a connection of the device (UDP, HTTP, another broker): a device is online this long after
   * each message.
   */
  readonly onlineForMs?: number | undefined;
  /** Maximum number of devices that the client can carry, if it differs from the default. */
  readonly devicesMax?: number | undefined;
  /**
   * True if the transport has no subscriptions. Each message then takes its device over, so the device's commands go to
   * the client of its latest message.
   */
  readonly takesOver?: boolean | undefined;
  /** True if the client carries unrelated devices, so that it cannot log in as one of them. */
  readonly isPooled?: boolean | undefined;
  /** True if the client also delivers topics that belong to no device, as another broker does. They are not errors. */
  readonly hasOtherTopics?: boolean | undefined;
  /** The tenant of the client's login. `allows` then gets the tenant's own names. */
  readonly tenant?: string | undefined;
  /** @internal True if the client's tenant is not allowed other protocols than JSON (its setting `deviceProtocols`). */
  readonly speaksOnlyJson?: boolean | undefined;
  /**
   * False if the client has not subscribed to commands. On a broker it then stays connected when another client takes
   * its device over.
   */
  readonly takesCommands?: boolean | undefined;
  /** What the login has learned about the client's secret, such as when it was issued. */
  readonly pass?: LoginPass | undefined;
  /** @internal True if the transport tells the client that a message was refused, as MQTT 5 does. */
  readonly hasReasonCodes?: boolean | undefined;
  /** @internal Set if the transport queues messages, which it still delivers after the connection has ended. */
  readonly backlog?: ClientBacklog | undefined;
  /** Whether this client may send messages of the device. Always true without authentication. */
  allows(device: DeviceRef): boolean;
  /**
   * Whether a subscription to the commands of a device takes it over immediately. If false, that happens only with the
   * client's first message for the device. Without this method, `allows` decides.
   */
  mayTakeOver?(device: DeviceRef, filter: string): boolean;
  /** Sets the handlers for everything that happens on this connection. Called once. */
  listen(handlers: DeviceClientHandlers): void;
  /**
   * Sends a message to the client, which must have subscribed to its topic. Resolves when the client has acknowledged
   * it (QoS 1), or when the connection has taken the bytes (QoS 0).
   *
   * Rejects with `unavailable` (no subscription, or disconnected), `overloaded` (full queue) or `too-large`: the
   * message was not sent. Rejects with `link-lost` when the client disconnects before it acknowledges, and with
   * `rejected` when it refuses the message.
   */
  send(message: TransportMessage): Promise<void>;
  /**
   * How the client has subscribed to the topic of a command; `none` if it has not. Without this method, `send` decides.
   */
  findSubscription?(topic: string): 'plain' | 'shared' | 'none';
  /** On a broker, asynchronously passes retained messages to the gateway, as if this client had sent them. */
  replayRetained?(query: RetainedWish): void;
  /** Takes back a message that still waits to be sent. Returns false if it is too late. */
  withdraw?(message: TransportMessage): boolean;
  /** Closes the connection. The client gets the reason if the transport can carry one. Idempotent. */
  close(reason: CloseReason, why?: string): void;
}

/**
 * Selects retained MQTT messages to replay to a protocol. A protocol that builds state from them needs them again when
 * a connection or a node has been replaced.
 */
export interface RetainedWish {
  /** The filters, which are read in this order. `match` returns `undefined` for a topic that should be skipped. */
  readonly topics: readonly { readonly filter: string; match(topic: string): unknown }[];
  /**
   * If set, the messages are only used to learn which children of this device are online. Otherwise only the messages
   * that the client itself has published are replayed, and they are handled as if they had just arrived.
   */
  readonly parent?: DeviceRef;
}

/** A client's attempt to connect. All strings are limited in length. The password is a copy that the hook may keep. */
export interface ConnectAttempt {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly password: Uint8Array | undefined;
  /** True if the password is an access token, which also identifies its device. */
  readonly isToken?: boolean;
  /** True if the request is for a first secret (provisioning), and has its proof in the body. */
  readonly isEnrolling?: boolean;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  /** Set if the client opens a WebSocket at a device listener. */
  readonly handshake?: WebSocketHandshake | undefined;
}

/**
 * A program's hook that decides which clients may connect, and which devices each of them may speak for. It must finish
 * within the component's connect timeout. If it throws or rejects, the client is refused with `unavailable`.
 */
export type Authenticate = (attempt: ConnectAttempt) => Admission | Promise<Admission>;

/**
 * The result of the hook `Authenticate`. `allows` is called for each device that the client names: it MUST be fast and
 * MUST NOT throw.
 */
export type Admission =
  | {
      readonly kind: 'admitted';
      readonly allows: (device: DeviceRef) => boolean;
      /** At a device listener: the verified user, if the client does not name it. */
      readonly user?: string;
      /** The subprotocol to confirm, one of `handshake.subprotocols`. @defaultValue the protocol's choice */
      readonly subprotocol?: string | undefined;
      /** What the login has learned about the client's secret, such as when it was issued. */
      readonly pass?: LoginPass | undefined;
    }
  | {
      readonly kind: 'refused';
      readonly reason: 'bad-credentials' | 'not-authorized' | 'unavailable';
    };

/** Why a component or a gateway disconnects a client. */
export type CloseReason = 'taken-over' | 'not-authorized' | 'overloaded' | 'stopping';

/** Handlers for the events of one client's connection. None of them may throw. */
export interface DeviceClientHandlers {
  /**
   * A message from the client. Its payload is valid only during the call. The result decides how the transport
   * acknowledges the message; a promise delays the acknowledgement. After `retry` the component closes the connection,
   * so that the device sends the message again.
   */
  onMessage(message: TransportMessage): MessageOutcome | Promise<MessageOutcome>;
  /**
   * Whether the last message may still be refused by the device directory. A broker withholds it from its subscribers
   * until that is decided.
   */
  isChecking?(): boolean;
  /**
   * Call it while `isChecking` is true. Resolves when the check of the last message has ended, with true if the message
   * has been published, so that its outcome only waits for its sinks.
   * @internal
   */
  whenPublished?(): Promise<boolean>;
  /**
   * Whether the name is certainly that of a device: its product is known, or it has reported to this gateway. On a
   * broker, a topic that only looks like that of a device may be an ordinary one.
   */
  isDevice?(device: DeviceRef): boolean;
  /**
   * The client subscribes to a topic filter of its transport. It gets messages only for granted filters. With
   * `mayOnlyWatch`, it takes the device over from another client only after it has sent a message for that device.
   */
  onSubscribe(filter: string, mayOnlyWatch?: boolean): SubscribeOutcome;
  /**
   * Like `onSubscribe`, for a shared subscription without its group. It is granted only for the commands of many
   * devices, and takes no device over.
   */
  onSharedSubscribe?(filter: string): SubscribeOutcome;
  /**
   * An object that the gateway has anyway, because each handler costs a closure for each client.
   * @internal
   */
  readonly inbox?: ClientInbox;
  /** The client unsubscribes from a granted filter. */
  onUnsubscribe(filter: string): void;
  /**
   * The connection has ended. Called exactly once, as the last event. A will that is due is delivered before, as a
   * message.
   */
  onClosed(end: DisconnectReason): void;
}

/**
 * How a connection ended. `left`: the client disconnected normally. `lost`: the connection broke. `silent`: the client
 * sent nothing for too long. `protocol`: the client violated the protocol. All others: this side closed the connection.
 */
export type DisconnectReason = 'left' | 'lost' | 'silent' | 'protocol' | CloseReason;

/**
 * What happened to a device's message. `taken`: accepted. `no-subscribers`: accepted, but nobody subscribes to it.
 * `retry`: not accepted, send it again.
 */
export type MessageOutcome =
  | 'taken'
  | 'no-subscribers'
  | 'not-authorized'
  | 'topic-invalid'
  | 'payload-invalid'
  | 'overloaded'
  | 'retry';

/** The result of a subscription. */
export type SubscribeOutcome = 'granted' | 'not-authorized' | 'filter-invalid' | 'overloaded';

/** One message on a device transport. */
export interface TransportMessage {
  readonly topic: string;
  readonly payload: Uint8Array;
  /** Quality of service: 0 at most once, 1 at least once, 2 exactly once. Messages to a client are sent with 0 or 1. */
  readonly qos: 0 | 1 | 2;
  /** The message replaces the retained one of its topic. Only on listeners that support retained messages. */
  readonly retain?: boolean;
  /**
   * True if another broker has retained the message since an unknown time. It updates latest values and states, but
   * yields no report, event or reply.
   */
  readonly isRetained?: boolean | undefined;
  /**
   * With `isRetained`: a tool has copied the message into this cluster. It changes no device, because the device may
   * already have sent newer values to this cluster.
   */
  readonly isCopy?: boolean | undefined;
  /** With `isRetained`: only the states of the children of this device count. */
  readonly parent?: DeviceRef | undefined;
  /** @internal The topic names only this child of the client. The message is refused unless the directory confirms the parent. */
  readonly child?: DeviceOrigin | undefined;
  /** @internal The message is the will of a client that this node has disconnected in order to stop or to move it. */
  readonly isForcedWill?: boolean | undefined;
  /** @internal What the listener has already decoded from the payload, or from the handshake. */
  readonly decoded?: Decoded | undefined;
  /** @internal Set if the client resends this message and all later ones unless it is acknowledged, as in MQTT. */
  readonly resends?: ResendState | undefined;
  /** @internal Set if this node delivers the message again after the outcome `retry`. */
  readonly attempts?: MessageAttempts | undefined;
  /**
   * True if the message is decoded only to find its device, and will be decoded again. A protocol MUST NOT treat that
   * second decoding as a duplicate.
   */
  readonly isPreview?: boolean | undefined;
  /**
   * If true, a broker also sends the message to a client that has not subscribed, for protocols whose devices rely on
   * that.
   */
  readonly isPushed?: boolean;
  /**
   * True if the message responds to a request of this client. A broker sends it if any subscription of the client
   * matches.
   */
  readonly isAnswer?: boolean;
  /** The payload is a part of a file, whatever format the protocol has. */
  readonly isBytes?: boolean;
  /** With `isBytes`: the size of the whole file. */
  readonly fileBytes?: number;
  /**
   * Strings that accompany the payload, such as MQTT 5 user properties. Limited in number and size; the device chooses
   * names and values.
   */
  readonly headers: Readonly<Record<string, string>>;
  /** The client id for the header `mqtt-publisher` of its events. */
  readonly publisher?: string | undefined;
  /** Set if the transport can detect duplicates. A duplicate has the same id, and no other message has it. */
  readonly id?: string | undefined;
  /** Set if the transport says that the payload has one of these formats. */
  readonly format?: 'cbor' | 'senml+json' | 'senml+cbor' | undefined;
  /** Set by transports with requests. The gateway fills in the protocol's response, or the reason for a refusal. */
  readonly response?: {
    body?: Uint8Array;
    why?: string;
    /** Copied from the message that supplied the body. */
    isBytes?: boolean | undefined;
    fileBytes?: number | undefined;
    /** The largest part of a file that the transport can carry. */
    readonly bytesMax?: number;
  };
}

/** How a stream of bytes is cut into frames. It has exactly one of the first four fields. */
export interface Framing {
  /** Each frame has this number of bytes. */
  readonly size?: number;
  /** Ends each frame, and is not part of it. Frames to the device get it too. Empty frames are skipped. */
  readonly delimiter?: string | Uint8Array | readonly number[];
  /** The field in each frame that says how long the frame is. */
  readonly length?: LengthField;
  /**
   * Returns the size of the frame that the bytes begin with, or `undefined` if it needs more of them. It throws to end
   * the connection.
   */
  readonly measure?: (bytes: Uint8Array) => number | undefined;
  /** Each frame begins with these bytes. Others between frames, such as the heartbeat of a modem, are skipped. */
  readonly start?: string | Uint8Array | readonly number[];
  /** A larger frame ends the connection. @defaultValue `messageBytesMax` of the listener */
  readonly max?: number;
}

/** A frame has `at + bytes + length + adds` bytes, where `length` is the value of the field. */
export interface LengthField {
  /** Bytes before the field. @defaultValue 0 */
  readonly at?: number;
  /** The size of a binary field, from 1 to 4. */
  readonly bytes?: number;
  /** The size of a field that is decimal text. */
  readonly digits?: number;
  /** The lowest byte of the field comes first. @defaultValue false */
  readonly littleEndian?: boolean;
  /**
   * Added to the length. Positive for a checksum that the length omits; negative if the length includes the header. @defaultValue
   * 0
   */
  readonly adds?: number;
}

/** The device that a message is about. */
export interface DeviceOrigin {
  readonly device: DeviceRef;
  /** The parent that carries the message. It comes online too, and its children go offline with it. */
  readonly via?: DeviceRef | undefined;
  /** The device stays online for this time after each of its own messages, whatever its parent does. */
  readonly onlineForMs?: number | undefined;
  /** When the device measured: milliseconds since 1970, or else seconds, microseconds or nanoseconds. @defaultValue the time of arrival */
  readonly timeMs?: number | undefined;
  /**
   * Set if the item only repeats known state. It is then handled as if it came from a retained message on the topic
   * given here.
   */
  readonly retainedAs?: string | undefined;
}

/** Why a value cannot be trusted. */
export type ValueQuality = 'bad' | 'stale';

/** A message of a device, as its protocol understands it. */
export type DeviceMessage = DeviceOrigin &
  (
    | {
        readonly kind: 'report';
        readonly properties: Readonly<Record<string, unknown>>;
        /** True if the objects in `properties` have only the fields that have changed. */
        readonly partial?: boolean | undefined;
        /** The values that are not good, by their paths, such as `Motor.rpm`. */
        readonly quality?: Readonly<Record<string, ValueQuality>> | undefined;
      }
    | { readonly kind: 'event'; readonly event: string; readonly data: unknown }
    | {
        readonly kind: 'reply';
        /**
         * The id of the command. Without it, the reply belongs to the pending command with `reply: 'next'`, and is
         * ignored if there is none.
         */
        readonly commandId?: string | undefined;
        readonly success: boolean;
        readonly output: unknown;
        /** Further parts follow. The command then ends with the list of the outputs of all parts. */
        readonly more?: boolean | undefined;
      }
  );

/** A client's claim to be a device. */
export interface DeviceLogin {
  readonly device: DeviceRef;
  /** The secret, if the client sends it as it is. */
  readonly secret?: string | undefined;
  /** @internal The stored secret that `secret` must equal. @defaultValue 'password' */
  readonly secretName?: 'password' | 'accessToken';
  /**
   * For a client that sends a signature: checks it with the stored secrets of the device, by name. It MUST NOT throw.
   */
  readonly verify?: ((secrets: Readonly<Record<string, string>>, nowMs: number) => boolean) | undefined;
}

/**
 * An instruction of a protocol to the gateway, other than a message.
 * - `online` and `offline`: the availability of a device. `online` also takes the device over.
 * - `login`: the connection identifies itself. Later items wait for the check, and a refusal sends `refusal` and closes
 *   the connection.
 * - `send`: a response to the client, such as an acknowledgement. It is sent only if the items before it were accepted.
 * - `unreadable`: a part of the message cannot be used. The reason is logged, and the message is accepted.
 * - `more`: the rest of a large message. `read` is called in a later callback, before the client's next message, and
 *   needs its own copy of the payload. With `needs`, the gateway queries the directory first, and passes the result to
 *   `read`.
 */
export type DeviceSignal =
  | (DeviceOrigin & { readonly kind: 'online' })
  | (DeviceOrigin & {
      readonly kind: 'offline';
      /**
       * With `retainedAs`: the device was removed from the list on that topic. It goes offline even if it has sent live
       * messages.
       */
      readonly isRemoved?: boolean | undefined;
    })
  | (DeviceOrigin & { readonly kind: 'unreadable'; readonly why: string })
  | (DeviceLogin & { readonly kind: 'login'; readonly refusal?: TransportMessage | undefined })
  | { readonly kind: 'send'; readonly message: TransportMessage }
  | { readonly kind: 'more'; readonly needs?: DirectoryQuestion; readonly read: (result?: DirectoryAnswer) => Decoded };

/** A protocol's query to the directory, about a device that its client may speak for. */
export interface DirectoryQuestion {
  readonly device: DeviceRef;
  /** Requests the products of these children of the device. Without it, the query is for settings and latest values. */
  readonly children?: readonly string[];
  /** The parent that makes the query. It gets no data unless the device's entry names it. */
  readonly via?: DeviceRef | undefined;
  /** A request that a service of the program answers, or one for desired values or firmware. */
  readonly asks?: DeviceServiceRequest;
}

/** The result of a `DirectoryQuestion`. */
export interface DirectoryAnswer extends DeviceServiceResponse {
  /** The product of each child, by its id. Unknown children are omitted. */
  readonly products?: ReadonlyMap<string, string>;
  readonly settings?: Readonly<Record<string, unknown>>;
  readonly properties?: Readonly<Record<string, unknown>>;
}

/** A request of HTTP or CoAP, before its login. */
export interface DeviceRequest {
  /** The path, without its leading slash. */
  readonly path: string;
  /** `send` is POST or PUT. The others are GET. */
  readonly method: 'send' | 'fetch' | 'observe';
  readonly findQuery: (name: string) => string | undefined;
}

/** The topic and credentials of a request, for protocols whose paths are not just topics. */
export interface RequestRoute {
  readonly topic: string;
  /** The user of a request that has only a password. */
  readonly user?: string;
  /** A secret in the path. The hook `authenticate` gets it as a password without a user. */
  readonly token?: string;
  /** HTTP: see `ConnectAttempt.isEnrolling`. */
  readonly isEnrolling?: boolean;
  /** If set, a GET is a message with this payload, and does not wait for commands. */
  readonly payload?: Uint8Array;
  /**
   * HTTP: set if the response is a file. Returns the payload that requests a part of it, and is used in place of
   * `payload`.
   */
  readonly payloadAt?: (offset: number, length: number) => Uint8Array;
  /** HTTP: longest wait for a command. After it, the response is 408. */
  readonly waitMs?: number;
  /** CoAP: the protocol has its own format for commands, so a command is sent without its topic. */
  readonly isOwnForm?: boolean;
}

/** One item that is decoded from a frame. */
export type DecodedItem = DeviceMessage | DeviceSignal;

/** The result of decoding a frame. A list is handled in order; an empty one accepts the frame and does nothing. */
export type Decoded = DecodedItem | readonly DecodedItem[] | DeviceFault;

/** A command as a message, and how its reply is found. */
export interface EncodedCommand extends TransportMessage {
  /**
   * How the reply is matched. `id`: the reply repeats the id. `next`: the next reply without an id belongs to the
   * command, so such commands go to a device one at a time. `none`: the command is done when it is sent. @defaultValue
   * 'id'
   */
  readonly reply?: 'id' | 'next' | 'none' | undefined;
  /**
   * The id that the reply has, if the device cannot repeat `command.id`. It MUST differ among the open commands of the
   * device.
   */
  readonly commandId?: string | undefined;
  /** Longest wait for the reply, if it is shorter than the gateway's. */
  readonly timeoutMs?: number | undefined;
}

/** A device, identified by product and id. Both are the device's own strings, not yet escaped for topics. */
export interface DeviceRef {
  readonly product: string;
  readonly id: string;
}

/** `silent`: it sent nothing for too long. `unknown`: it was never seen, or its edge is partitioned. */
export type DeviceState = 'online' | 'offline' | 'silent' | 'unknown';

/** A command to a device. */
export interface DeviceCommand {
  /** The device repeats this id in its reply. */
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  /** Counts the commands of the gateway, for protocols whose ids are numbers. */
  readonly sequence?: number | undefined;
  /** The parent that carries the device. */
  readonly via?: DeviceRef | undefined;
  /** The topic of an earlier message of the device. Set if this client may not have carried any of its messages. */
  readonly knownTopic?: string | undefined;
}

/** Why a protocol cannot read or write a message, for counters and logs. */
export interface DeviceFault {
  /** The device, if it could be identified. The error is written to its log. */
  readonly sender?: DeviceRef;
  readonly fault: 'topic-invalid' | 'payload-invalid';
  readonly why: string;
}

/**
 * Translates between the messages of a transport and device messages. It never throws: for an unreadable message it
 * returns a `DeviceFault` with the reason. Product and id in its results MUST NOT be empty and MUST be limited in
 * length. State of a connection belongs in a `WeakMap` keyed by the client, and MUST be bounded.
 */
export interface DeviceProtocol {
  readonly name: string;
  /**
   * The MQTT topic filters that a client of another broker subscribes to. With them, frames of TCP, UDP and WebSocket
   * are `TOPIC PAYLOAD`.
   */
  readonly filters?: readonly string[] | undefined;
  /** Which device each of its MQTT topics belongs to; the first entry that matches counts. */
  readonly topics?: readonly TopicOwner[] | undefined;
  /**
   * @internal The topics that the protocol's devices have announced so far. Returns the same list until they change.
   */
  readonly listAnnounced?: (() => readonly TopicOwner[]) | undefined;
  /** @internal The products for whose reports the protocol declares a time. `*` if the topic names the product. */
  readonly timedProducts?: readonly string[] | undefined;
  /**
   * @internal The parts of the protocol that clients of tenants can use besides JSON. They get the tenant's own names,
   * so they MUST keep their state by client or by tenant.
   */
  readonly forTenants?: readonly DeviceProtocol[] | undefined;
  /** How a TCP stream is split into frames, unless the listener specifies it. */
  readonly frame?: Framing | undefined;
  /** The WebSocket subprotocols that it speaks, the preferred one first. A client that offers only others is refused. */
  readonly subprotocols?: readonly string[] | undefined;
  /**
   * Finds the device in the handshake of a WebSocket. It is online, and gets commands, before its first frame. Without
   * a result, the client is refused with 404.
   */
  readonly identify?: ((handshake: WebSocketHandshake) => DeviceRef | undefined) | undefined;
  /** The first item of each connection must be a `login`. */
  readonly needsLogin?: boolean | undefined;
  /** True if decoding depends on earlier messages, so that a shared subscription cannot divide them. */
  readonly needsAllMessages?: boolean | undefined;
  /** True if the protocol reads and writes JSON, so that HTTP and CoAP convert CBOR and SenML for it. */
  readonly isJson?: boolean | undefined;
  /** The status message of the host, for devices that send only while their host is online. */
  readonly hostState?: HostState | undefined;
  /**
   * Reads a message. `client` is for transports on which the connection, not the topic, identifies the device. The
   * client's next message waits for a promise, for up to 10 s, and the payload is valid only until the first `await`. If
   * the promise rejects with a transient error, such as `unavailable`, the device must send the message again.
   */
  decode(message: TransportMessage, client: DeviceClient): Decoded | Promise<Decoded>;
  /** The device whose commands match this topic filter, or `undefined` if the filter is for something else. */
  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined;
  /**
   * Whether to grant a filter that names no single device: one for the commands of many devices, or one without which
   * some devices refuse to work.
   */
  grantsFilter?(filter: string, client: DeviceClient): boolean;
  /**
   * With several protocols on a listener: whether the filter is for topics of this protocol. Later protocols then do
   * not get the filter, so they cannot mistake it for the command topic of one of their devices.
   */
  claimsFilter?(filter: string): boolean;
  /** With several protocols on a listener: whether the others are tried first for this topic or filter. */
  yieldsTopic?(topic: string): boolean;
  /**
   * Whether all devices use this same topic for their own traffic, so that only the connection identifies the device. A
   * broker forwards its messages to no subscriber, and sends commands on it regardless of read permissions.
   */
  isPrivateTopic?(topic: string): boolean;
  /** Finds topic and login in a request of HTTP or CoAP. Without a result, the path is the topic. */
  findRoute?(request: DeviceRequest): RequestRoute | undefined;
  /**
   * Encodes a command as a message for the client that carries the device. Returns a `DeviceFault` if the protocol
   * cannot carry the name or input.
   */
  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault;
}

/**
 * An MQTT message that announces whether the application that receives device data (the _host_, as in Sparkplug) is
 * online. Our own listeners send it to each client that subscribes. At another broker it is retained, and is the will
 * of our connection. The functions MUST NOT throw.
 */
export interface HostState {
  readonly topic: string;
  /** Whether a subscription with this filter matches `topic`. */
  isInFilter(filter: string): boolean;
  /** Encodes the state. `sinceMs` is the same for both states of one connection. */
  write(isOnline: boolean, sinceMs: number): Uint8Array;
  saysOffline(payload: Uint8Array): boolean;
}
