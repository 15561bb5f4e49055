/**
 * The two steps of a rule that hand a message to a durable queue: `stream` and `bridge`. The *selected value* is the
 * result of the rule's `select`, or else the value of the event.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { RuleMessage, RuleNode, RuleStep, RuleValue } from '../api.ts';
import type { RuleOutput } from '../api/rule-services.ts';
import { ActionRun } from '../failures/action-run.ts';
import type { FileField } from '../fields/file-field.ts';
import { OutputTracker } from '../output-tracker.ts';
import type { StepTarget } from '../step-retries.ts';
import { actionFields } from '../options.ts';
import { createAction, markAsQueued, servicesOf, toOutput } from './step-parts.ts';

/** `stream`: appends the selected value to a stream and passes on its sequence number. */
export const stream: RuleStep<Target> = {
  read: (field: FileField) => toTarget(field.read(actionFields.stream)),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createQueueStep(
      { kind: 'stream', name },
      (message) => toOutput(context, message, topic(message)),
      (output) => services.append(name, output),
    );
  },
};

/** `bridge`: puts the selected value into the queue of a bridge. */
export const bridge: RuleStep<Target> = {
  read: (field: FileField) => toTarget(field.read(actionFields.bridge)),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createQueueStep(
      { kind: 'bridge', name },
      (message) => toOutput(context, message, topic(message)),
      // `isKept` makes the bridge confirm only after it has stored the event, whatever its `ack` setting is.
      (output, mustStore) => services.forward(name, mustStore ? { ...output, isKept: mustStore } : output),
    );
  },
};

/**
 * Creates a step that builds an event with `outputOf` and passes it to `send`.
 *
 * A rule that must not lose its outputs, as for an acknowledged report, attaches an `OutputTracker` to the message. The
 * tracker repeats the send until the stream or bridge has stored the event. `mustStore` is true for such a message.
 */
function createQueueStep(
  target: StepTarget,
  outputOf: (message: RuleMessage) => RuleOutput,
  send: (output: RuleOutput, mustStore: boolean) => Promise<unknown>,
): RuleNode {
  // The pending or successful attempt of each message. Both the rule's `retry` and `OutputTracker` can repeat a step.
  // They share this attempt, so that the event is not stored twice.
  const attempts = new WeakMap<RuleMessage, Promise<unknown>>();
  return createAction(target.kind, (message) => {
    const output = outputOf(message);
    const tracker = OutputTracker.find(message);
    if (tracker === undefined) return send(output, false);
    const first = tracker.send(target, () => {
      const attempt = attempts.get(message) ?? send(output, true);
      attempts.set(message, attempt);
      attempt.catch(() => attempts.delete(message));
      return attempt;
    });
    return first.catch((thrown: unknown) => {
      const error = ClusterError.from(thrown, 'internal');
      // A bridge times out only after it has queued the message.
      if (tracker.isRetryable(target, error) || error.code === 'deadline-exceeded') markAsQueued(error);
      else {
        // The event must not be acknowledged before the action has become a dead letter.
        const ended = ActionRun.find(message)?.whenEnded();
        if (ended !== undefined) tracker.waitFor(ended.then(() => true));
      }
      throw error;
    });
  });
}

interface Target {
  readonly name: string;
  readonly topic: RuleValue<string>;
}

function toTarget(setting: string | (Pick<Target, 'name'> & Partial<Target>)): Target {
  const { name, topic } = typeof setting === 'string' ? { name: setting, topic: undefined } : setting;
  return { name, topic: topic ?? ((message) => message.topic) };
}
