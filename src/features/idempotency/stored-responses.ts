import { lastValueFrom } from 'rxjs/internal/lastValueFrom';
import { filterValue } from '../../cluster/rpc/serving/schema-check.ts';
import { Observable } from 'rxjs/internal/Observable';
import { takeUntil } from 'rxjs/internal/operators/takeUntil';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { userHeader, viaHeader } from '../../cluster/access/system-names.ts';
import type { Contexts } from '../../cluster/rpc/context-types.ts';
import { metaHeader, readMeta } from '../../cluster/rpc/context-meta.ts';
import type { KeyedCall } from '../../cluster/rpc/idempotency-key.ts';
import { isNotExecuted, notExecuted } from '../../cluster/rpc/not-executed.ts';
import { findMarksAtServer } from '../../cluster/rpc/server-errors.ts';
import { isPlainDataSchema } from '../../cluster/rpc/plain-data.ts';
import { onAbort, unlessAborted } from '../../base/abort-listener.ts';
import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { after } from '../../base/clock.ts';
import { findDataError, isPlainObject } from '../../base/data.ts';
import { readErrorBody, writeErrorBody } from '../../base/error-body.ts';
import { addMarks, marksOf } from '../../base/error-marks.ts';
import { ClusterError, readField, withoutCode } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { hasToJson } from '../../base/instances.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { sleep } from '../../base/time/waiting.ts';
import { cautiousMs } from '../../base/time/cautious-time.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { encodeInstance, findClassOf } from '../../io/codec/register-class.ts';
import type { Registry } from '../../state/registry/api.ts';
import type { RegistryCommit } from '../../state/registry/api/registry-backend.ts';
import { idempotencyMetrics } from './idempotency-metrics.ts';
import {
  type Attempt,
  Bucket,
  bucketCount,
  type Outcome,
  outcomeBytesMax,
  type Step,
  toClaimPath,
} from './machine/bucket.ts';
import { toCanonicalString } from './canonical-string.ts';

export interface StoredResponsesDeps extends Pick<NodeEnvironment, 'clock' | 'secrets' | 'logger' | 'metrics'> {
  readonly node: string;
  readonly registry: Registry;
  readonly contexts: Contexts | undefined;
}

const root = '/scalebus/idempotency';
const backoff = { backoffMs: 10, backoffMaxMs: 500 };
/** Minimum time limit of a handler, regardless of its caller's deadline. */
const runMsMin = 300_000;
/**
 * Tracing headers of W3C, B3, Jaeger, X-Ray and Sentry, which differ in each retry and are not compared. `baggage` is
 * compared, because it may identify a user.
 */
const traceHeader = /^(?:traceparent|tracestate|b3|x-b3-.*|uber-trace-id|x-amzn-trace-id|sentry-trace)$/i;
const codec = createMsgpackCodec({ codeGeneration: false, compiledShapes: false });

const replayErrors = {
  reused: [
    'invalid-value',
    'this idempotency key was used with another input, meta or header; give each operation its own key, or the service a keyScope',
  ],
  lost: ['remote', 'the node of the first call with this idempotency key went away; check what its handler has done'],
  'not-kept': ['too-large', 'the handler has run for this idempotency key, but its response could not be stored'],
  full: ['overloaded', 'too many calls with idempotency keys are running; try later'],
} as const;

/**
 * Runs a handler once per idempotency key across the cluster, and replays its outcome to retries. The RPC server passes
 * it every call that has such a key. Each key has a record in the registry, and while its handler runs, also a claim:
 * an ephemeral registry key that disappears if the node dies. Records are hashed into buckets of limited size. `Bucket`
 * makes the decisions, and this class does the registry I/O.
 *
 * A key is in one of these states:
 * - Unknown: a call writes the record and the claim in one commit, and then runs the handler.
 * - Claimed: the handler is running, and retries poll until the claim is gone.
 * - Ended: the record has the outcome, which retries get until the record expires or is evicted.
 * - Lost: the claim has ended with its node's session, and there is no outcome. Retries fail.
 *
 * An idempotent method runs again unless a result or a declared error is stored. A call that reuses a key with
 * different input is rejected. A running handler is not cancelled with its caller, because a retry needs its real
 * outcome.
 */
export class StoredResponses {
  readonly #deps: StoredResponsesDeps;
  /** The abort controllers of the running handlers. */
  readonly #running = new Set<AbortController>();
  readonly #log: LimitedLog;
  #isStopped = false;

  constructor(deps: StoredResponsesDeps) {
    this.#deps = deps;
    this.#log = new LimitedLog(deps.logger, deps.clock, 1);
  }

  /** Replays the stored response of a call, or runs its handler and stores the response. Implements `ResponseStore`. */
  async respond(call: KeyedCall): Promise<unknown> {
    const attempt = this.#createAttempt(call);
    const { signal } = call.context;
    for (let round = 0; ; round += 1) {
      const bucket = await this.#read(attempt);
      signal.throwIfAborted();
      const step = bucket.decide(attempt);
      if (step.kind !== 'run' && step.kind !== 'wait') return this.#replay(step.kind, step.text);
      if (step.kind === 'run' && (await this.#begin(attempt, bucket))) return this.#run(attempt, call);
      // Another call has the claim, or has changed the bucket first. Wait until there is no claim, and then decide
      // again.
      do await this.#pause(round++);
      while (!signal.aborted && (await this.#deps.registry.get(toClaimPath(attempt.path))) !== undefined);
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const abort of this.#running) abort.abort(new ClusterError('stopped', 'this node has stopped'));
  }

  /**
   * Identifies a call by two hashes: one names its record, and the other detects a key that is reused with a different
   * request.
   */
  #createAttempt({ context, input: rawInput, method }: KeyedCall): Attempt {
    const input = isPlainDataSchema(method.input) ? toEncodable(rawInput) : toComparable(rawInput);
    const { secrets, contexts } = this.#deps;
    const hash = (bytes: Uint8Array): string => toBase64Url(secrets.hmac(emptyBytes, bytes).subarray(0, 18));
    const { service, headers, idempotencyKey } = context;
    const meta = contexts?.current()?.meta ?? readMeta(headers);
    // Two users may choose the same idempotency key, and one must not get the other's response. A service can define
    // `keyScope`, which returns a string that identifies the user of a call. That string becomes part of the record's
    // name, and metadata and headers are then not compared.
    const scope: unknown = method.keyScope?.({ meta, headers });
    const isScoped = typeof scope === 'string';
    const callerIdentity = [headers[userHeader], headers[viaHeader], isScoped ? scope : undefined];
    // Without a scope, any header might identify the user, so a retry must have the same headers. They go into the hash
    // of the request, where a difference rejects the call. If they were part of the record's name, a retry with one
    // changed header would not find the record, and would run the handler again.
    const comparedHeaders = Object.entries(headers).filter(
      ([header]) => header !== metaHeader && !traceHeader.test(header),
    );
    const request = isScoped ? [input] : [input, meta, Object.fromEntries(comparedHeaders)];
    const name = hash(textToBytes(JSON.stringify([service, context.method, ...callerIdentity, idempotencyKey])));
    return {
      path: `${root}/${hashText(name) % bucketCount}/${name}`,
      id: toBase64Url(secrets.randomBytes(9)),
      input: hash(textToBytes(toCanonicalString(request, hash))),
      idempotent: method.idempotent,
      keepMs: method.keepAnswersMs,
    };
  }

  async #read({ path }: Attempt): Promise<Bucket> {
    const { registry, clock } = this.#deps;
    const bucketPath = path.slice(0, path.lastIndexOf('/'));
    const { entries } = await registry.list(bucketPath);
    return new Bucket(bucketPath, entries, clock.wallMs(), cautiousMs(clock));
  }

  /** Tries to claim the key. Resolves with false if the bucket has changed since it was read. */
  async #begin(attempt: Attempt, bucket: Bucket): Promise<boolean> {
    const { registry, node } = this.#deps;
    const session = await registry.session();
    try {
      return await this.#commit(attempt, bucket, bucket.begin(attempt, session.id, node));
    } catch (error) {
      // The commit may have succeeded despite the error. Retries would then wait for a handler that never runs, so free
      // the key.
      await this.#end(attempt, undefined);
      throw error;
    }
  }

  async #commit(attempt: Attempt, bucket: Bucket, commit: RegistryCommit): Promise<boolean> {
    const { committed } = await this.#deps.registry.commit(commit);
    const count = committed ? bucket.listEvicted(attempt).length : 0;
    if (count === 0) return committed;
    idempotencyMetrics.evicted.in(this.#deps.metrics).add(count);
    this.#log.warn(
      'the store of idempotency keys is full and evicts the oldest, so a late repetition runs its handler again; ' +
        'lower keepAnswers of busy services, or return smaller answers',
      { count },
    );
    return true;
  }

  async #run(attempt: Attempt, call: KeyedCall): Promise<unknown> {
    const { signal } = call.context;
    if (signal.aborted) {
      await this.#end(attempt, undefined);
      throw signal.reason;
    }
    let value: unknown;
    try {
      value = await this.#runLimited(call);
    } catch (thrown) {
      await this.#end(attempt, isNotExecuted(thrown) ? undefined : thrownToOutcome(thrown, this.#deps.node));
      throw thrown;
    }
    await this.#end(attempt, valueToOutcome(await toStoredValue(call, value)));
    return value;
  }

  /** Runs the handler with a time limit, so that a handler that hangs does not hold its claim forever. */
  async #runLimited({ run, context, method }: KeyedCall): Promise<unknown> {
    const { clock } = this.#deps;
    const untilMs = after(clock.now(), Math.max(runMsMin, Math.min(context.remainingMs(), method.keepAnswersMs)));
    const abort = new AbortController();
    const { signal } = abort;
    const cancelTimer = clock.setTimer(untilMs, () => {
      abort.abort(new ClusterError('deadline-exceeded', `${context.service}.${context.method} ran out of time`));
    });
    this.#running.add(abort);
    try {
      const result = run({ signal, remainingMs: () => Math.max(0, untilMs - clock.now()) });
      return await (isObservable(result) ? readLast(result, signal) : unlessAborted(Promise.resolve(result), signal));
    } finally {
      cancelTimer();
      this.#running.delete(abort);
    }
  }

  #replay(kind: Exclude<Step['kind'], 'run' | 'wait'>, text = ''): unknown {
    if (kind === 'value') return codec.decode(base64ToBytes(text));
    if (kind === 'declared' || kind === 'error') {
      const error = readErrorBody({ data: textToBytes(text), node: this.#deps.node, ran: true, code: 'remote' });
      throw kind === 'declared' ? error : markReplayed(error);
    }
    const [code, message] = replayErrors[kind];
    const error = new ClusterError(code, message, { details: { idempotency: kind } });
    // The other two kinds report on an earlier attempt of this same request, whose handler was entered.
    throw kind === 'reused' || kind === 'full' ? notExecuted(error) : error;
  }

  /**
   * Stores the outcome. `undefined` means that the handler has done nothing, and frees the key. Resolves on success or
   * at the first registry error, so that the caller gets its response while the write is retried.
   */
  #end(attempt: Attempt, outcome: Outcome | undefined): Promise<void> {
    return new Promise((resolve) => void this.#store(attempt, outcome, resolve).then(resolve));
  }

  async #store(attempt: Attempt, outcome: Outcome | undefined, onFailure: () => void): Promise<void> {
    const { registry, clock, logger } = this.#deps;
    const untilMs = clock.now() + attempt.keepMs;
    // Retry until the record would have expired. Continue even after that while the registry session is alive, because
    // the claim lasts as long as the session, and retries of the call would wait for it forever.
    for (let round = 0; !this.#isStopped && (clock.now() < untilMs || registry.state !== 'lost'); round += 1) {
      let failure: unknown;
      try {
        const bucket = await this.#read(attempt);
        if (await this.#commit(attempt, bucket, bucket.end(attempt, outcome))) return;
      } catch (error) {
        logger.debug('the response for an idempotency key is not stored yet', { error });
        failure = error;
        onFailure();
      }
      await this.#pause(round, failure);
    }
  }

  #pause(round: number, error?: unknown): Promise<void> {
    const { clock } = this.#deps;
    return sleep(clock, retryPauseMs(clock, { budget: 'kept answers', pause: backoff }, error, round + 1));
  }
}

/**
 * Converts an input to data that can be hashed. A local caller or a schema can pass a class instance, whose `#private`
 * fields could hide a difference, so it must have `toJSON` or a registered class.
 */
function toComparable(input: unknown): unknown {
  const dataError = findDataError(input, (one) =>
    hasToJson(one) || findClassOf(one) !== undefined ? encodeInstance(one) : one,
  );
  if (dataError === undefined) return toEncodable(input);
  const rule = 'the input of a call with an idempotency key must be data, have toJSON, or be of a registered class';
  throw new ClusterError('invalid-value', `${rule}: ${dataError.why}`);
}

function toBase64Url(bytes: Uint8Array): string {
  return bytesToBase64(bytes).replaceAll('/', '_').replaceAll('+', '-');
}

function thrownToOutcome(thrown: unknown, node: string): Outcome {
  const error = ClusterError.from(thrown, 'remote');
  const text = bytesToText(writeErrorBody(error, { node, exposeStacks: false }, findMarksAtServer(error)));
  // An error that the service's contract declares has a `code` in its details.
  return { kind: typeof readField(error.details, 'code') === 'string' ? 'declared' : 'error', text };
}

/** Omits the fields that the output schema does not keep. The call applies that schema again to a replayed value. */
function toStoredValue({ method: { output } }: KeyedCall, value: unknown): unknown {
  // The call reports an invalid output itself, and a repetition must fail in the same way.
  return output === undefined ? value : filterValue(output, value, 'output').catch(() => value);
}

function valueToOutcome(value: unknown): Outcome {
  try {
    const bytes = codec.encode(value);
    return bytes.length > outcomeBytesMax ? { kind: 'not-kept' } : { kind: 'value', text: bytesToBase64(bytes) };
  } catch {
    // The value cannot be encoded. A local caller still gets it, and a retry fails with `not-kept`.
    return { kind: 'not-kept' };
  }
}

/**
 * Marks an error as replayed, so that the caller does not retry again, even after `unavailable`. An error whose details
 * are not a plain object cannot be marked.
 */
function markReplayed(error: ClusterError): ClusterError {
  const { code, message, node, cause, details = {} } = error;
  if (typeof details !== 'object' || details === null || !isPlainObject(details)) return error;
  const marked = { ...details, idempotency: 'replayed' };
  const context = { ...(node && { node }), ran: true, cause, details: marked };
  return addMarks(new ClusterError(code, withoutCode(message), context), marksOf(error));
}

function readLast(source: Observable<unknown>, signal: AbortSignal): Promise<unknown> {
  const aborted = new Observable<never>((subscriber) => onAbort(signal, () => subscriber.error(signal.reason)));
  return lastValueFrom(source.pipe(takeUntil(aborted)));
}
