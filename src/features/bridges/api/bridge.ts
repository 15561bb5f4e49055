import type { CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/logger.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import type { Connection } from '../../../io/transport/connections.js';
import type { ReadDeviceHistory } from '../../devices/api.js';
import type { BridgeFailure } from './bridge-results.js';
import type { ConnectTls } from '../../../io/tls/tls-options.js';

export type { BridgeFailure } from './bridge-results.js';

/** The connector for one kind of outside system. It knows only its protocol. The bridge has the queue, the failover, the retries, the deadlines and the counters. */
export interface BridgeEnd {
  /**
   * Reads the fields of this end, and MUST NOT open anything: it also runs to check a file. Fields that nobody reads are refused, so a connector that
   * cannot receive throws if the plan has subscriptions.
   */
  configure(plan: BridgePlan): BridgeConnector | Promise<BridgeConnector>;
}

/** A bridge file, as its connector gets it. */
export interface BridgePlan {
  readonly name: string;
  /** The field `type`, or else what the scheme of the first server says. */
  readonly type: string;
  /** The fields at the top of the file. */
  readonly settings: BridgeSettings;
  /** The addresses of all servers, without user and password. */
  readonly urls: readonly string[];
  /** The items of `forwards`. The bridge reads `from`, `localTopic`, `remoteTopic`, `prefix`, `suffix`, `where`, `value`, `key` and `headers`. */
  readonly forwards: readonly BridgeSettings[];
  /** The items of `subscription`. The bridge reads `to`, `localTopic`, `prefix`, `suffix`, `where`, `value` and `decode`; the connector reads `remoteTopic`. */
  readonly subscriptions: readonly BridgeSettings[];
}

/**
 * A group of fields in a bridge file. `clean_start` and `cleanStart` are the same field. A missing field gives `undefined`; a wrong one throws
 * `invalid-options` with its path.
 */
export interface BridgeSettings {
  /** The names of the fields, as they were typed. */
  names(): readonly string[];
  text(name: string): string | undefined;
  /** A string, or an array of strings. */
  texts(name: string): readonly string[] | undefined;
  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined;
  integer(name: string, least: number, most: number): number | undefined;
  flag(name: string): boolean | undefined;
  /** Milliseconds of a time such as `500ms`, `5s` or `1h`. A bare number counts in `unitMs`, by default 1. */
  duration(name: string, unitMs?: number): number | undefined;
  /** A text, `{ env: NAME }` or `{ file: PATH }`. Call the function at each connect: it reads the current value, which is then hidden in all reports. */
  secret(name: string): (() => Promise<string>) | undefined;
  /** An expression of the rule language. The function throws if it fails for this event. */
  expression(name: string): ((event: BusEvent) => unknown) | undefined;
  /** A text with `{expressions}`. */
  template(name: string): ((event: BusEvent) => string) | undefined;
  group(name: string): BridgeSettings | undefined;
  /** A list of groups; empty if it is missing. */
  groups(name: string): readonly BridgeSettings[];
  /** The error for a field, to throw. `todo` says what to give. */
  fault(name: string, todo: string): Error;
}

/** A connector with its settings. */
export interface BridgeConnector {
  /** Resolves when the server has answered and has accepted the login. After a rejection nothing may stay open. */
  connect(server: BridgeServer, context: BridgeContext): Promise<BridgeLink>;
  /** Checks a server while another one is in use, and MUST NOT disturb that link. @defaultValue `connect`, then `close` */
  probe?(server: BridgeServer, context: BridgeContext): Promise<void>;
  /** Calls of `probe` and `endSession` would disturb each other. So a part makes one at a time, and the wait for that does not count as a timeout. */
  readonly probesInTurn?: boolean;
  /**
   * Tries a server for a bridge that is not applied. It MUST NOT write there, or disturb a running bridge with the same fields. Resolves with what
   * the user should know, if there is something. @defaultValue `probe`
   */
  test?(server: BridgeServer, context: BridgeContext): Promise<string | undefined>;
  /**
   * Ends what the backup server `left` collects for the subscriptions, and MUST NOT disturb the link to `active`. Resolves with true if there was
   * such a session. After a rejection the bridge retries.
   */
  endSession?(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean>;
  /** Selects the messages that the server will retain on topics of these filters, for another bridge that subscribes to them. */
  selectRetained?(filters: readonly string[]): WantedRetained;
  /** Opens a connection for one read of the stored reports of a device. `cancel` follows when the reader stops. */
  history?(server: BridgeServer, cancel: CancelToken): Promise<ReadDeviceHistory>;
}

/** One server of the ordered list, with its secrets read. */
export interface BridgeServer {
  /** As it was typed, without user and password. It may have several hosts: `kafka://a:9092,b:9092`. */
  readonly url: string;
  /** In small letters, without `://`. */
  readonly scheme: string;
  /** At least one. An IPv6 address has no brackets. */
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

/** What one connection gets from its bridge. */
export interface BridgeContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Which part of a bridge that is split by key, from 0. A part keeps its number when it moves to another node. */
  readonly part: number;
  readonly parts: number;
  /** Tells this bridge from bridges of the same name in other clusters. It lasts as long as the queue. */
  readonly origin?: string;
  readonly connectTimeoutMs: number;
  readonly sendTimeoutMs: number;
  /** Cancelled when the bridge abandons this attempt or link: destroy its sockets at once. */
  readonly cancel: CancelToken;
  /** Reports that the link has broken. The bridge closes it and connects again. */
  readonly onLost: (error: unknown) => void;
  /** Says what the connector waits for from now on, such as a table. If a deadline of the connection or of a batch passes, its error has these words. */
  readonly onWait?: ((words: string) => void) | undefined;
  /** Counts messages that the connector sends again by itself, as in the halves of a batch. */
  readonly onRepeated?: ((count: number) => void) | undefined;
  /** Finds the waiting messages that the server will retain. */
  readonly findRetained?: ((wanted: WantedRetained) => Promise<WaitingRetained | undefined>) | undefined;
  /** Opens TCP or TLS to the first host of a server. It also works in the simulator. */
  dial(server: BridgeServer, defaultPort: number): Promise<Connection>;
}

/** Selects retained messages of a queue. */
export interface WantedRetained {
  /** A forward sets the flag. Otherwise only the messages that came with it are read, which is much faster. */
  readonly isFlagAdded: boolean;
  /** With them, the other MQTT bridges with the same server are asked too. */
  readonly filters?: readonly string[];
  has(message: BridgeMessage): boolean;
}

/** Retained messages that a server has not confirmed yet. */
export interface WaitingRetained {
  /** Their remote topics, at most 100,000 of each queue. */
  readonly topics: ReadonlySet<string>;
  /** There are more topics than these. */
  readonly isPartial?: boolean;
  /** Resolves when they have left the queue, when the queue stands still, or when the link ends. */
  readonly sent: Promise<void>;
}

/** An open connection to one server. */
export interface BridgeLink {
  /** Calls of `send` that may run together. Above 1, the server MUST get the batches in the order of the calls. @defaultValue 1 */
  readonly batchesMax?: number;
  /** The link itself notices a silent server, so `send` may take longer than `sendTimeoutMs` on a slow network. @defaultValue false */
  readonly hasDeadlines?: boolean;
  /**
   * Sends messages in order. Resolves when the server has confirmed them, with those that it did not take. A rejection means that the server or
   * the login has failed: the bridge closes the link and sends the whole batch again, without a limit of attempts.
   */
  send(batch: readonly BridgeMessage[]): Promise<readonly BridgeFailure[]>;
  /**
   * Starts the subscriptions; called once, and only if there are some. The connector MUST acknowledge messages only after `deliver` has resolved, and
   * MUST limit what it delivers until then. Calls are taken in order. After a rejection the bridge closes the link.
   */
  receive?(deliver: (batch: readonly ReceivedMessage[]) => Promise<void>): Promise<void>;
  /** Closes gracefully. `cancel` follows when it has ended or takes too long. */
  close(): Promise<void>;
}

/** A message on its way out. */
export interface BridgeMessage {
  /** The same in each repetition and at each server. A connector SHOULD send it, as the header `scalebus-id` if the protocol has no place for it. */
  readonly id: string;
  /** Its position in the queue of its part. */
  readonly sequence: number;
  /** When it entered the queue. */
  readonly timeMs: number;
  /** The index of its item in `forwards`. */
  readonly route: number;
  /** The result of `remoteTopic`. Without that field, the topic of the event without the first `/`. */
  readonly topic: string;
  /** Messages of one key keep their order. By default the topic of the event. */
  readonly key: string;
  readonly value: unknown;
  /** The value as bytes: bytes stay, a string is UTF-8, anything else is JSON. */
  readonly payload: Uint8Array;
  /** Those of the event and of the field `headers`, and the marks against loops. */
  readonly headers: Readonly<Record<string, string>>;
  /** The event before the mapping, for expressions and templates of the connector. */
  readonly event: BusEvent;
}

/** A message on its way in. */
export interface ReceivedMessage {
  /** The index of its item in `subscription`. */
  readonly route: number;
  /** The topic, subject or channel at the server. */
  readonly topic: string;
  /** MUST NOT change afterwards. */
  readonly payload: Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
  readonly key?: string;
  /** The same in each repetition, such as topic, partition and offset. The header `scalebus-id` goes before it. */
  readonly id?: string;
  /** Why the connector could not unpack `payload`. The message goes to the dead letters as it is, and a replay does not publish it. */
  readonly unreadable?: string;
}
