import type { RuleStep, RuleValue } from '../api.js';
import type { FileField } from '../fields/file-field.js';
import { KeptOutputs } from '../kept-outputs.js';
import { actionFields } from '../options.js';
import { createAction, servicesOf, toOutput } from './step-parts.js';

/** `stream`: appends the selected value to a stream and hands on its sequence number. */
export const stream: RuleStep<Target> = {
  read: (field: FileField) => toTarget(field.read(actionFields.stream)),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createAction('stream', (message) => {
      const output = toOutput(context, message, topic(message));
      const append = (): Promise<number> => services.append(name, output);
      return KeptOutputs.find(message)?.send('stream', append) ?? append();
    });
  },
};

/** `bridge`: puts the selected value into the queue of a bridge. */
export const bridge: RuleStep<Target> = {
  read: (field: FileField) => toTarget(field.read(actionFields.bridge)),
  compile: ({ name, topic }, context) => {
    const services = servicesOf(context);
    return createAction('bridge', (message) => {
      const output = toOutput(context, message, topic(message));
      const forward = (): Promise<void> => services.forward(name, output);
      return KeptOutputs.find(message)?.send('bridge', forward) ?? forward();
    });
  },
};

interface Target {
  readonly name: string;
  readonly topic: RuleValue<string>;
}

function toTarget(given: string | (Pick<Target, 'name'> & Partial<Target>)): Target {
  const { name, topic } = typeof given === 'string' ? { name: given, topic: undefined } : given;
  return { name, topic: topic ?? ((message) => message.topic) };
}
