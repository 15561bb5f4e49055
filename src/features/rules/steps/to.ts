import { isReportTopic } from '../../../cluster/access/system-names.js';
import type { RuleStep, RuleValue } from '../api.js';
import type { FileField } from '../fields/file-field.js';
import { textOf } from '../fields/yaml-nodes.js';
import { actionFields } from '../options.js';
import { countHop } from '../rule-hops.js';
import { ignoreOutput, publishOutput, withStepId } from './step-parts.js';

/**
 * The `to` step: publishes the selected value on a topic. It preserves the headers of the message and counts in them
 * the rules that the event has passed, so that a cycle of rules terminates.
 */
export const to: RuleStep<RuleValue<string>> = {
  read: (field: FileField) => {
    const topic = textOf(field.node);
    if (field.scope.secrets.reach !== undefined && isReportTopic(topic.startsWith('/') ? topic : `/${topic}`)) {
      field.refuse('another topic, because only nodes say what has happened to a device or a client', topic);
    }
    return field.read(actionFields.to);
  },
  compile: (topicOf, context) => ({
    kind: 'publish',
    handle(message, output) {
      const { counters, key, select } = context;
      const topic = topicOf(message);
      const headers = countHop(withStepId(context, message), topic);
      const options = key === undefined ? { headers } : { headers, key: key(message) };
      const value = select === undefined ? message.value : select(message);
      const reached = publishOutput(context, message, { topic, value, options });
      counters.published += 1;
      if (reached === 0) counters.unheard += 1;
      if (output !== ignoreOutput) output({ ...message, topic, value, headers });
    },
  }),
};
