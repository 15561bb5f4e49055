import { isTelemetryTopic } from '../../cluster/bus/followers.ts';
import type { Clock } from '../../base/clock.ts';
import { isExpectedAtStop } from '../../base/expected-at-stop.ts';
import { StackLimit } from '../../base/handler-bugs.ts';
import { type LogFields, type Logger, silentLogger } from '../../base/logger.ts';
import { fieldToString, RepeatLimitLogger } from '../../io/nodejs/repeat-limit-logger.ts';
import type { FollowFeed } from '../../host/follow-feed.ts';
import { findDevice, type NodeTracing } from './node-tracing.ts';

/**
 * The logger of a node, which wraps the built-in logger or that of the application. It adds node, trace and device to
 * each log line, and rate limits the stack traces of handlers. While the log has a follower, which is a subscriber to
 * `/logging/…` anywhere in the cluster, it also publishes each line on `/logging/<level>/<node>`.
 */
export class NodeLogger implements Logger {
  /** Supplies the trace ids for log lines. `startTelemetry` sets it while tracing is on. */
  tracing: NodeTracing | undefined;
  /** Publishes the lines. `startTelemetry` sets it while the log has a follower. */
  feed: FollowFeed | undefined;
  /** Set when the node begins to stop. */
  isStopping = false;
  readonly error: Logger['error'] = (text, fields) => this.#writeProblem('error', text, fields);
  readonly warn: Logger['warn'] = (text, fields) => this.#writeProblem('warn', text, fields);
  readonly info: Logger['info'] = (text, fields) => this.#write('info', text, fields);
  readonly debug: Logger['debug'] = (text, fields) => this.#write('debug', text, fields);
  readonly #inner: Logger;
  readonly #node: string;
  readonly #clock: Clock;
  readonly #stackLimit: StackLimit;

  constructor(inner: Logger, node: string, clock: Clock) {
    this.#inner = inner;
    this.#node = node;
    this.#clock = clock;
    this.#stackLimit = new StackLimit(clock);
  }

  /** The built-in logger, whose level the node can change. `undefined` if the application supplied its own. */
  get printer(): RepeatLimitLogger | undefined {
    return this.#inner instanceof RepeatLimitLogger ? this.#inner : undefined;
  }

  /** True with the option `logger: false`. */
  get isSilent(): boolean {
    return this.#inner === silentLogger;
  }

  #writeProblem(level: 'error' | 'warn', text: string, fields: LogFields = {}): void {
    if (!isExpectedAtStop(fields)) {
      this.#write(level, text, fields);
      return;
    }
    // `entries` omits the symbol, which the logger of a program might print.
    this.#write(this.isStopping ? 'info' : level, text, Object.fromEntries(Object.entries(fields)));
  }

  #write(level: keyof Logger, text: string, rawFields: LogFields = {}): void {
    // Rate-limits repeated stack traces of handlers. `undefined` means that the line is dropped.
    const callerFields = this.#stackLimit.take(text, rawFields);
    if (callerFields === undefined) return;
    const topic = typeof callerFields['topic'] === 'string' ? callerFields['topic'] : '';
    // The field is `nodeName`, because many lines use `node` for the other node that they are about.
    const fields = {
      // `callerFields` is spread twice, so that its fields come first and also take precedence.
      ...callerFields,
      nodeName: this.#node,
      ...this.tracing?.logFields(callerFields['error']),
      ...findDevice(topic),
      ...callerFields,
    };
    this.#inner[level](text, fields);
    // Do not publish lines about telemetry topics, or a failing follower would be sent its own failure.
    if (this.feed === undefined || isTelemetryTopic(topic)) return;
    this.feed.send(`/logging/${level}/${this.#node}`, () => {
      const baseFields = { level, text: toPlain(text), timeMs: this.#clock.wallMs() };
      // Send only plain values and no handler stack, because a follower may be on another node or be a client.
      const present = Object.entries<unknown>(fields).filter(
        ([name, value]) => value !== undefined && !(name in baseFields) && name !== 'handlerStack',
      );
      return {
        ...baseFields,
        ...Object.fromEntries(present.slice(0, 32).map(([name, value]) => [name, toPlain(value)])),
      };
    });
  }
}

function toPlain(value: unknown): unknown {
  if (typeof value === 'number' || typeof value === 'boolean') return value;
  // Truncation may split a surrogate pair.
  return fieldToString(value)
    .slice(0, 1000)
    .replaceAll(/\p{Surrogate}/gu, '\ufffd');
}
