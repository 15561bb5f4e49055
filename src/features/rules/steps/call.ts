import type { RuleStep, RuleValue } from '../api.js';
import { countHop } from '../rule-hops.js';
import { createAction, readTimeout, selectedValue, servicesOf, withStepId } from './step-parts.js';

/** `call`: calls a method of a service and hands on its answer. */
export const call: RuleStep<CallSettings> = {
  read: (field): CallSettings => {
    const fields = field.fields('a call: a map with service and method', ['service', 'method', 'input', 'timeoutMs']);
    return {
      service: fields.required('service').literal('the name of a service'),
      method: fields.required('method').literal('the name of a method'),
      input: fields.optional('input')?.value(),
      timeoutMs: readTimeout(fields),
    };
  },
  compile: ({ service, method, input, timeoutMs }, context) => {
    const services = servicesOf(context);
    return createAction('call', (message) => {
      const value = input === undefined ? selectedValue(context, message) : input(message);
      // Services may trust the headers of a call, so those of a device stay behind.
      const { traceparent } = message.headers;
      const headers = countHop(
        { ...withStepId(context, message), headers: traceparent === undefined ? {} : { traceparent } },
        service,
      );
      return services.invoke(service, method, value, { timeoutMs, headers, cancel: context.cancel });
    });
  },
};

interface CallSettings {
  readonly service: string;
  readonly method: string;
  readonly input: RuleValue | undefined;
  readonly timeoutMs: number;
}
