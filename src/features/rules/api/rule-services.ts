import type { CancelToken } from '../../../base/cancel.ts';
import type { RpcApi } from '../../../cluster/rpc/api.ts';
import type { ConnectTls } from '../../../io/tls/tls-options.ts';

/**
 * The services of a node that the built-in actions use. In a dry run they only record the calls. Every promise MUST
 * settle in a bounded time.
 */
export interface RuleServices {
  readonly invoke: RpcApi['invoke'];
  /** Sends a command through the device directory, which can queue it for an offline device. */
  command(
    device: { readonly product: string; readonly id: string },
    name: string,
    input: unknown,
    options: CommandDelivery & {
      /** Maximum time to wait for the device, in milliseconds. */
      readonly timeoutMs: number;
      /** Cancels the wait for the command. */
      readonly cancel: CancelToken;
    },
  ): Promise<CommandOutcome>;
  /**
   * Returns the state of a device, and where it is connected or was last, if it ever was.
   * @internal
   */
  locate?(device: { readonly product: string; readonly id: string }): Promise<{
    readonly node?: string;
    readonly edge?: string;
    readonly state?: string;
    readonly reason?: string;
    readonly sinceMs?: number;
  }>;
  /**
   * Returns the prefixes of the edges that a device with this id can be behind: `/hall1` for `hall1/b1`.
   * @internal
   */
  listEdgePrefixes?(id: string): readonly string[];
  /** Resolves with the sequence number when the stream has stored the event. */
  append(stream: string, event: RuleOutput): Promise<number>;
  /**
   * Passes an event to a bridge, which forwards it to an external system. With `isKept`, this resolves only when the
   * event is in the bridge's queue, whatever the bridge's `ack` setting is, and the bridge deduplicates retries.
   */
  forward(bridge: string, event: RuleOutput & { readonly isKept?: true }): Promise<void>;
  map(name: string): RuleMap;
  /** Resolves for any HTTP status. MUST NOT follow redirects. Errors MUST NOT reveal more of the URL than its host. */
  fetch(request: HttpRequest, cancel: CancelToken): Promise<HttpResponse>;
  sendMail(mail: Mail, cancel: CancelToken): Promise<void>;
  readSecret(source: 'env' | 'file', name: string): Promise<string>;
  /** Returns an id that is unique in the cluster. */
  createId(): string;
  /** Receives the outcome of each step. Defined only while a rule is being watched. */
  readonly onStep: ((report: StepReport) => void) | undefined;
  /** In a dry run: the results of named steps. */
  readonly answers?: ReadonlyMap<string, unknown>;
}

// State machines import this file, so it cannot use the types of `node.devices` and `node.shared`, which depend on
// Node.js.

/** The options of `node.devices.command` that a rule can set. */
export interface CommandDelivery {
  /** `sent` returns when the device has acknowledged the message. */
  readonly wait: 'replied' | 'sent';
  /** `keep` queues the command, and sends it when the device reconnects. */
  readonly ifOffline: 'fail' | 'keep';
  /** How long a command stays queued, in milliseconds. */
  readonly keepMs?: number;
}

/** The result of a command that did not fail. `kept` means that it was queued. */
export interface CommandOutcome {
  readonly status: 'replied' | 'sent' | 'kept';
  readonly output?: unknown;
}

/** The part of a shared map that steps use. */
export interface RuleMap {
  get(key: string): Promise<unknown>;
  set(
    key: string,
    value: unknown,
    options?: {
      /** The key is deleted after this time, in milliseconds. */
      readonly ttlMs?: number;
    },
  ): Promise<void>;
  delete(key: string): Promise<boolean>;
}

/** An event for a stream or a bridge. */
export interface RuleOutput {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly key?: string;
  /** Identifies the output. It is the same in every retry. */
  readonly id?: string;
}

/** A request of the steps `http` and `notify`. Header names are in lower case. */
export interface HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | undefined;
  /** TLS options for an `https://` URL. */
  readonly tls?: ConnectTls;
  readonly timeoutMs: number;
}

/**
 * An HTTP response. The body is parsed if its content type is JSON. Otherwise it is a string, or bytes if it is binary.
 */
export interface HttpResponse {
  readonly status: number;
  readonly body: unknown;
  /** The header `Retry-After`, only with the status 429 or 503. */
  readonly retryAfter?: string;
}

/** A mail in plain text. */
export interface Mail {
  /** `smtp://host:port` or `smtps://host:port`. */
  readonly server: string;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** If set, the mail is sent only over TLS. */
  readonly tls?: ConnectTls;
  readonly from: string;
  readonly to: readonly string[];
  readonly subject: string;
  readonly text: string;
  readonly id: string | undefined;
  readonly timeoutMs: number;
}

/** The outcome of one step for one message. */
export interface StepReport {
  readonly rule: string;
  /** The path of the step in its rule, such as `to` or `steps.2.parallel.1`. */
  readonly step: string;
  /** `skipped`: its condition is false, or a repeat limit held it back. */
  readonly outcome: 'done' | 'skipped' | 'retried' | 'failed';
  readonly result?: unknown;
  readonly why?: string;
}
