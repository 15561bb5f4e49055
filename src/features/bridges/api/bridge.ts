/**
 * The interface between a bridge and its connector, the code that speaks to one kind of external system. The bridge
 * calls `BridgeEnd.configure` with its fields, then `connect` of the result, and then `send` and `receive` of that
 * link. A forward is an item of the bridge file that selects events to send. A part is one of the bridge's queues, with
 * its own link.
 */
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import type { Connection } from '../../../io/transport/connections.ts';
import type { ReadDeviceHistory } from '../../devices/api.ts';
import type { BridgeFailure } from './bridge-results.ts';
import type { ConnectTls } from '../../../io/tls/tls-options.ts';

export type { BridgeFailure } from './bridge-results.ts';

/**
 * The connector for one kind of external system. It implements only the protocol. The bridge provides the queue,
 * failover, retries, deadlines and counters.
 */
export interface BridgeEnd {
  /**
   * Reads the connector's fields. It MUST NOT open anything, because it also runs to validate a file. Fields that
   * nobody reads are rejected. A connector that cannot receive throws if the plan has subscriptions.
   */
  configure(plan: BridgePlan): BridgeConnector | Promise<BridgeConnector>;
}

/** A bridge file, as it is passed to its connector. */
export interface BridgePlan {
  readonly name: string;
  /** The field `type`, or else the type that the URL scheme of the first server implies. */
  readonly type: string;
  /** The fields at the top of the file. */
  readonly settings: BridgeSettings;
  /** The addresses of all servers, without user and password. */
  readonly urls: readonly string[];
  /**
   * The items of `forwards`. The bridge reads `from`, `localTopic`, `remoteTopic`, `prefix`, `suffix`, `where`,
   * `value`, `key` and `headers`.
   */
  readonly forwards: readonly BridgeSettings[];
  /**
   * The items of `subscription`. The bridge reads `to`, `localTopic`, `prefix`, `suffix`, `where`, `value` and
   * `decode`; the connector reads `remoteTopic`.
   */
  readonly subscriptions: readonly BridgeSettings[];
}

/**
 * A group of fields in a bridge file. `clean_start` and `cleanStart` are the same field. A missing field gives
 * `undefined`, and an invalid one throws `invalid-options` with its path.
 */
export interface BridgeSettings {
  /** The names of the fields, as they are written in the file. */
  names(): readonly string[];
  text(name: string): string | undefined;
  /** A string, or an array of strings. */
  texts(name: string): readonly string[] | undefined;
  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined;
  integer(name: string, min: number, max: number): number | undefined;
  flag(name: string): boolean | undefined;
  /** A duration such as `500ms`, `5s` or `1h`, in milliseconds. A bare number is in units of `unitMs`, by default 1. */
  duration(name: string, unitMs?: number): number | undefined;
  /**
   * A string, `{ env: NAME }` or `{ file: PATH }`. Call the function on every connect: it reads the current value,
   * which is then redacted from all reports.
   */
  secret(name: string): (() => Promise<string>) | undefined;
  /** An expression of the rule language. The function throws if it fails for this event. */
  expression(name: string): ((event: BusEvent) => unknown) | undefined;
  /** A string with `{expressions}`. */
  template(name: string): ((event: BusEvent) => string) | undefined;
  group(name: string): BridgeSettings | undefined;
  /** A list of groups; empty if it is missing. */
  groups(name: string): readonly BridgeSettings[];
  /** Creates the error to throw for an invalid field. `todo` tells the user what to write. */
  fault(name: string, todo: string): Error;
}

/** A connector with its settings. */
export interface BridgeConnector {
  /** Resolves when the server has responded and accepted the login. If it rejects, nothing may stay open. */
  connect(server: BridgeServer, context: BridgeContext): Promise<BridgeLink>;
  /** Checks a server while another one is in use, and MUST NOT disturb that link. @defaultValue `connect`, then `close` */
  probe?(server: BridgeServer, context: BridgeContext): Promise<void>;
  /**
   * Set this if concurrent calls of `probe` and `endSession` would interfere. A part then makes one call at a time, and
   * the wait does not count towards the timeout.
   */
  readonly probesInTurn?: boolean;
  /**
   * Tests a server for a bridge that is not applied. It MUST NOT write there, or disturb a running bridge with the same
   * fields. May resolve with a note for the user.
   * @defaultValue `probe`
   */
  test?(server: BridgeServer, context: BridgeContext): Promise<string | undefined>;
  /**
   * Called after the bridge has switched from the backup server `left` to the server `active`. Ends the session in
   * which `left` would go on collecting messages for the subscriptions. It MUST NOT disturb the link to `active`.
   * Resolves with true if there was such a session. If it rejects, the bridge retries.
   */
  endSession?(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean>;
  /**
   * For MQTT: returns a selector for the outgoing messages that the server will retain on topics of these filters.
   * Another bridge that subscribes to those topics uses it to find the ones that are still queued.
   */
  selectRetained?(filters: readonly string[]): WantedRetained;
  /** Opens a connection for one read of a device's stored reports. `cancel` is cancelled when the reader stops. */
  history?(server: BridgeServer, cancel: CancelToken): Promise<ReadDeviceHistory>;
}

/** One server of the ordered list, with its secrets resolved. */
export interface BridgeServer {
  /** The URL as written, without user and password. It may have several hosts: `kafka://a:9092,b:9092`. */
  readonly url: string;
  /** The URL scheme in lower case, without `://`. */
  readonly scheme: string;
  /** At least one host. An IPv6 address has no brackets. */
  readonly hosts: readonly { readonly host: string; readonly port: number | undefined }[];
  /** Everything after the hosts, such as `/plant?x=1`; may be empty. */
  readonly path: string;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** Present if the file has `tls`, or the scheme means TLS. */
  readonly tls: BridgeTls | undefined;
}

/** Options for `tls.connect` of Node. */
export interface BridgeTls extends ConnectTls {
  readonly rejectUnauthorized: boolean;
}

/** The settings and callbacks that a bridge provides to one connection. */
export interface BridgeContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * The index of this part, from 0, in a bridge that is split by key. A part keeps its index when it moves to another
   * node.
   */
  readonly part: number;
  readonly parts: number;
  /**
   * An id that distinguishes this bridge from bridges of the same name in other clusters. It lasts as long as the
   * queue.
   */
  readonly origin?: string;
  readonly connectTimeoutMs: number;
  readonly sendTimeoutMs: number;
  /**
   * Cancelled when the bridge abandons this attempt or link. The connector must then destroy its sockets immediately.
   */
  readonly cancel: CancelToken;
  /** Reports that the link has broken. The bridge closes it and connects again. */
  readonly onLost: (error: unknown) => void;
  /**
   * Describes what the connector is now waiting for, such as a table. If the connection or a batch times out, the error
   * includes this description.
   */
  readonly onWait?: ((words: string) => void) | undefined;
  /** Counts messages that the connector resends by itself, such as when it splits a batch. */
  readonly onRepeated?: ((count: number) => void) | undefined;
  /** Finds the queued messages that the server will retain. */
  readonly findRetained?: ((selector: WantedRetained) => Promise<WaitingRetained | undefined>) | undefined;
  /** Opens TCP or TLS to the first host of a server. It also works in the simulator. */
  dial(server: BridgeServer, defaultPort: number): Promise<Connection>;
}

/** Selects the queued messages that an MQTT server will retain once they are sent. `has` tests one message. */
export interface WantedRetained {
  /**
   * True if a forward sets the retain flag. Otherwise only messages that arrived with the flag are read, which is much
   * faster.
   */
  readonly isFlagAdded: boolean;
  /** Topic filters. If they are set, the other MQTT bridges to the same server are queried too. */
  readonly filters?: readonly string[];
  has(message: BridgeMessage): boolean;
}

/** Retained messages that a server has not confirmed yet. */
export interface WaitingRetained {
  /** The remote topics of the messages, at most 100,000 for each queue. */
  readonly topics: ReadonlySet<string>;
  /** True if there are more topics than `topics` has. */
  readonly isPartial?: boolean;
  /** Resolves when the messages have left the queue, when the queue stops making progress, or when the link closes. */
  readonly sent: Promise<void>;
}

/** An open connection to one server. */
export interface BridgeLink {
  /**
   * Maximum number of concurrent calls of `send`. Above 1, the server MUST receive the batches in the order of the
   * calls.
   * @defaultValue 1
   */
  readonly batchesMax?: number;
  /**
   * True if the link itself detects an unresponsive server, so that `send` may take longer than `sendTimeoutMs` on a
   * slow network.
   * @defaultValue false
   */
  readonly hasDeadlines?: boolean;
  /**
   * Sends messages in order. Resolves when the server has responded, with the messages that it did not accept. A
   * rejection means that the server or the login has failed: the bridge closes the link and sends the whole batch
   * again, with no limit on attempts.
   */
  send(batch: readonly BridgeMessage[]): Promise<readonly BridgeFailure[]>;
  /**
   * Starts the subscriptions. Called once, and only if there are any. The connector MUST acknowledge messages only
   * after `deliver` has resolved, and MUST limit how much it delivers until then. Calls of `deliver` are processed in
   * order. After a rejection the bridge closes the link.
   */
  receive?(deliver: (batch: readonly ReceivedMessage[]) => Promise<void>): Promise<void>;
  /** Closes gracefully. The context's `cancel` follows when this has finished or takes too long. */
  close(): Promise<void>;
}

/** An outgoing message. */
export interface BridgeMessage {
  /**
   * The message id, which is the same for every retry and every server. A connector SHOULD send it, as the header
   * `scalebus-id` if the protocol has no field for it.
   */
  readonly id: string;
  /** The position of the message in the queue of its part. */
  readonly sequence: number;
  /** The time at which the message entered the queue. */
  readonly timeMs: number;
  /** The index of the message's item in `forwards`. */
  readonly route: number;
  /** The result of `remoteTopic`. Without that field, the topic of the event without the first `/`. */
  readonly topic: string;
  /** Messages of one key keep their order. By default the topic of the event. */
  readonly key: string;
  readonly value: unknown;
  /** The value as bytes: bytes are unchanged, a string is UTF-8, and anything else is JSON. */
  readonly payload: Uint8Array;
  /** The headers of the event, those of the field `headers`, and the marks for loop detection. */
  readonly headers: Readonly<Record<string, string>>;
  /** The event before the mapping, for expressions and templates of the connector. */
  readonly event: BusEvent;
}

/** An incoming message. */
export interface ReceivedMessage {
  /** The index of the message's item in `subscription`. */
  readonly route: number;
  /** The topic, subject or channel at the server. */
  readonly topic: string;
  /** The payload. It MUST NOT be modified afterwards. */
  readonly payload: Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
  readonly key?: string;
  /**
   * An id that is the same for every redelivery, such as topic, partition and offset. The header `scalebus-id` takes
   * precedence.
   */
  readonly id?: string;
  /**
   * The reason why the connector could not unpack `payload`. The message goes to the dead letters unchanged, and a
   * replay does not publish it.
   */
  readonly unreadable?: string;
}
