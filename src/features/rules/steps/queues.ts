import type { RuleField, RuleStep, RuleValue } from '../api.js';
import { createAction, servicesOf, toOutput } from './step-parts.js';

/** `stream`: appends the selected value to a stream and hands on its sequence number. */
export const stream: RuleStep<Target> = {
  read: (field) => readTarget(field, 'stream'),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createAction('stream', (message) => services.append(name, toOutput(context, message, topic(message))));
  },
};

/** `bridge`: puts the selected value into the queue of a bridge. */
export const bridge: RuleStep<Target> = {
  read: (field) => readTarget(field, 'bridge'),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createAction('bridge', (message) => services.forward(name, toOutput(context, message, topic(message))));
  },
};

interface Target {
  readonly name: string;
  readonly topic: RuleValue<string>;
}

function readTarget(field: RuleField, kind: string): Target {
  const fields = field.isMap ? field.fields('a map with name and topic', ['name', 'topic']) : undefined;
  return {
    name: (fields?.required('name') ?? field).literal(`the name of a ${kind}`),
    topic: fields?.optional('topic')?.topic('a topic, such as /hot/{device}') ?? ((message) => message.topic),
  };
}
