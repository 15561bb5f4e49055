import type { Resolved } from '../../../config/field.ts';
import type { RuleStep } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { callFields } from '../options.ts';
import { countHop } from '../rule-hops.ts';
import { createAction, selectedValue, servicesOf, withStepId } from './step-parts.ts';

/**
 * The `call` step of a rule: calls a method of a service, and passes the result to the next step. Without `input`, it
 * sends the result of the rule's `select`, or else the value of the event.
 */
export const call: RuleStep<Resolved<typeof callFields>> = {
  read: (field: FileField) => field.read(callFields),
  compile: ({ service, method, input, timeoutMs }, context) => {
    const services = servicesOf(context);
    return createAction('call', (message) => {
      const value = input === undefined ? selectedValue(context, message) : input(message);
      // Services may trust the headers of a call, so the headers of a device are not forwarded.
      const { traceparent } = message.headers;
      // `countHop` counts in a header how many rules the event has passed, and throws if they form an endless cycle.
      const headers = countHop(
        { ...withStepId(context, message), headers: traceparent === undefined ? {} : { traceparent } },
        service,
        context.rule,
      );
      return services.invoke(service, method, value, { timeoutMs, headers, cancel: context.cancel });
    });
  },
};
