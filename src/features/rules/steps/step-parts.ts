/**
 * Helpers that the built-in steps of rules share. A *step* is a filter or an action, such as `http`. It handles a
 * message, and passes its result to the next step through the callback `output`.
 */
import type { Draft } from '../../../cluster/bus/hooks.ts';
import { ClusterError, type ErrorCode, readField } from '../../../base/errors.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { RuleOutput, RuleServices } from '../api/rule-services.ts';
import type { RuleContext, RuleMessage, RuleNode } from '../api.ts';
import { OutputTracker } from '../output-tracker.ts';
import { countHop } from '../rule-hops.ts';
import { awaitTurnToAbort } from '../quota/stuck-work.ts';

const finalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'handler-failed',
  'invalid-options',
  'invalid-topic',
  'invalid-value',
  'too-large',
  'rejected',
  'unauthorized',
  'call-depth',
  'cancelled',
]);

/** True if an error is permanent, so a retry of the same message would fail in the same way. */
export function isFinal({ code }: ClusterError): boolean {
  return finalCodes.has(code);
}

const queuedErrors = new WeakSet<ClusterError>();

/** Marks the error of a step whose output a queue has taken over, so that it needs no retry and no dead letter. */
export function markAsQueued(error: ClusterError): void {
  queuedErrors.add(error);
}

export function isQueued(error: ClusterError): boolean {
  return queuedErrors.has(error);
}

/**
 * Returns a copy of the message with a flag that the rule's `retry` option will repeat the step if this attempt fails.
 */
export function withRetry(message: RuleMessage): RuleMessage {
  return Object.assign({ hasRetry: true }, message);
}

/** True for a message that `withRetry` has marked. */
export function hasRetry(message: RuleMessage): boolean {
  return readField(message, 'hasRetry') === true;
}

/** The `output` callback for a step whose result is unused. A step that receives it need not build a result. */
export function ignoreOutput(): void {
  // Nobody reads the result.
}

/** Creates an asynchronous step that passes on the result of `run` as its value. */
export function createAction(kind: string, run: (message: RuleMessage) => Promise<unknown>): RuleNode {
  return { kind, handle: async (message, output) => output({ ...message, value: await run(message) }) };
}

/** Returns the services of the node. Throws `invalid-options` for a rule that runs without a node. */
export function servicesOf({ services, rule }: RuleContext): RuleServices {
  if (services !== undefined) return services;
  throw new ClusterError('invalid-options', `the steps of rule ${rule} need a node; start it with startRules`);
}

/** Returns the value that an action sends: the result of `select`, or else the value of the event. */
export function selectedValue({ select }: RuleContext, message: RuleMessage): unknown {
  return select === undefined ? message.value : select(message);
}

/** Returns the idempotency id of an action. It is the same for each retry of one step, and differs between steps. */
export function findActionId({ step = '' }: RuleContext, { id }: RuleMessage): string | undefined {
  return id === undefined ? undefined : `${id}/${step}`;
}

/**
 * Returns the message with the deduplication id that this step publishes in the header `rule-id`. `step` is the path of
 * the step in its rule, and contains a dot if the step is nested. Such a step appends its path, so that the outputs of
 * two steps of a list are not mistaken for duplicates.
 */
export function withStepId({ step = '' }: RuleContext, message: RuleMessage): RuleMessage {
  return message.id !== undefined && step.includes('.') ? { ...message, id: `${message.id}/${step}` } : message;
}

/**
 * Publishes an event of a step, and returns the number of its receivers. If the message has an `OutputTracker`, the
 * event goes through it, so that the rule can wait until the event is stored.
 */
export function publishOutput(context: RuleContext, message: RuleMessage, { topic, value, options }: Draft): number {
  const tracker = OutputTracker.find(message);
  const id = tracker && findActionId(context, message);
  if (tracker !== undefined && id !== undefined) return tracker.publish(topic, value, { ...options, id });
  const { local, nodes, groups } = context.bus.publish(topic, value, options);
  return local + nodes + groups;
}

/** Builds the event that is sent to a stream or a bridge. */
export function toOutput(context: RuleContext, message: RuleMessage, topic: string): RuleOutput {
  const id = findActionId(context, message);
  return {
    topic,
    value: selectedValue(context, message),
    // `countHop` counts in a header how many rules the event has passed, and throws if they form an endless cycle.
    headers: countHop(withStepId(context, message), topic, context.rule),
    ...(id === undefined ? {} : { id }),
    ...(context.key === undefined ? {} : { key: context.key(message) }),
  };
}

/** Sleeps for `waitMs`. Rejects with `cancelled` if the rule stops first. */
export async function wait({ clock, cancel }: Pick<RuleContext, 'clock' | 'cancel'>, waitMs: number): Promise<void> {
  const isCancelled = await waitFor(clock, waitMs, (done) => cancel.listen(done));
  if (!isCancelled) return;
  // Thousands of waits can be cancelled together, so their rejections are spread over turns of the event loop.
  await awaitTurnToAbort(clock);
  throw new ClusterError('cancelled', 'the rule stopped while a step waited');
}
