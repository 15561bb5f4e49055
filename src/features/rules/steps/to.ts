import { isNodeStatusTopic } from '../../../cluster/access/system-names.ts';
import type { RuleStep, RuleValue } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { textOf } from '../fields/yaml-nodes.ts';
import { actionFields } from '../options.ts';
import { countHop } from '../rule-hops.ts';
import { ignoreOutput, publishOutput, withStepId } from './step-parts.ts';

/**
 * The `to` step of a rule: publishes the result of the rule's `select`, or else the event's value, on a topic. It
 * preserves the headers of the message, and increments a hop count in them, so that a cycle of rules terminates.
 */
export const to: RuleStep<RuleValue<string>> = {
  read: (field: FileField) => {
    const topic = textOf(field.node);
    // A tenant must not forge the events with which nodes announce what has happened to devices and clients. Only a
    // rule that a tenant is submitting has `reach` (the servers that it may contact), so the operator's rules and rules
    // that are already stored are not checked.
    if (
      field.scope.fileSettings.reach !== undefined &&
      isNodeStatusTopic(topic.startsWith('/') ? topic : `/${topic}`)
    ) {
      field.refuse('another topic, because only nodes say what has happened to a device or a client', topic);
    }
    return field.read(actionFields.to);
  },
  compile: (topicOf, context) => ({
    kind: 'publish',
    handle(message, output) {
      const { counters, key, select } = context;
      const topic = topicOf(message);
      const headers = countHop(withStepId(context, message), topic, context.rule);
      const options = key === undefined ? { headers } : { headers, key: key(message) };
      const value = select === undefined ? message.value : select(message);
      const receiverCount = publishOutput(context, message, { topic, value, options });
      counters.published += 1;
      if (receiverCount === 0) counters.unheard += 1;
      // `ignoreOutput` means that no step follows, so the result need not be built.
      if (output !== ignoreOutput) output({ ...message, topic, value, headers });
    },
  }),
};
