import type { CancelToken } from '../../../base/cancel.js';
import type { RpcApi } from '../../../cluster/rpc/api.js';
import type { ConnectTls } from '../../../io/tls/tls-options.js';

/** What the built-in actions of rules take from their node. A dry run has services that only record. Every promise MUST settle in a limited time. */
export interface RuleServices {
  readonly invoke: RpcApi['invoke'];
  /** A command through the directory of devices, which can keep it. */
  command(
    device: { readonly product: string; readonly id: string },
    name: string,
    input: unknown,
    options: CommandDelivery & {
      /** Longest wait for the device, in milliseconds. */
      readonly timeoutMs: number;
      /** Ends the wait for the command. */
      readonly cancel: CancelToken;
    },
  ): Promise<CommandOutcome>;
  /** Resolves with the sequence number when the stream has the event. */
  append(stream: string, event: RuleOutput): Promise<number>;
  /** Resolves when the event is in the queue of the bridge. With `isKept` that holds for each `ack` of the bridge, and a repetition is stored once. */
  forward(bridge: string, event: RuleOutput & { readonly isKept?: true }): Promise<void>;
  map(name: string): RuleMap;
  /** Resolves with any status. MUST NOT follow redirects. Errors MUST NOT show more of the URL than its host. */
  fetch(request: HttpRequest, cancel: CancelToken): Promise<HttpAnswer>;
  sendMail(mail: Mail, cancel: CancelToken): Promise<void>;
  readSecret(source: 'env' | 'file', name: string): Promise<string>;
  /** A text that is unique in the cluster. */
  createId(): string;
  /** Gets what became of each step, while somebody watches a rule. */
  readonly onStep: ((report: StepReport) => void) | undefined;
  /** In a dry run: the results of named steps. */
  readonly answers?: ReadonlyMap<string, unknown>;
}

// State machines import this file, so it cannot use the types of `node.devices` and `node.shared`, which need Node.

/** The options of `node.devices.command` that a rule can give. */
export interface CommandDelivery {
  /** `sent` returns when the device has acknowledged the message. */
  readonly wait: 'replied' | 'sent';
  /** `keep` sends the command when the device returns. */
  readonly ifOffline: 'fail' | 'keep';
  /** How long a command is kept, in milliseconds. */
  readonly keepMs?: number;
}

/** A command that did not fail. */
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
  /** The same in each repetition. */
  readonly id?: string;
}

/** A request of the steps `http` and `notify`. Names of headers are in lower case. */
export interface HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | undefined;
  /** For a URL with `https://`. */
  readonly tls?: ConnectTls;
  readonly timeoutMs: number;
}

/** The body is parsed if the server calls it JSON. Otherwise it is a text, or bytes if it is binary. */
export interface HttpAnswer {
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
  /** With it, the mail leaves only with TLS. */
  readonly tls?: ConnectTls;
  readonly from: string;
  readonly to: readonly string[];
  readonly subject: string;
  readonly text: string;
  readonly id: string | undefined;
  readonly timeoutMs: number;
}

/** What became of one step for one message. */
export interface StepReport {
  readonly rule: string;
  /** The place of the step in its rule, such as `to` or `steps.2.parallel.1`. */
  readonly step: string;
  /** `skipped`: its condition is false, or a repeat limit held it back. */
  readonly outcome: 'done' | 'skipped' | 'retried' | 'failed';
  readonly result?: unknown;
  readonly why?: string;
}
