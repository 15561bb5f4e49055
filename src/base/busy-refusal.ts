/** The refusal of an event by rules whose tenant lacks steps. It is not beside their budget, which would load the expression language for each program. */
import { ClusterError } from './errors.js';

const busyText = 'the rules of the tenant are busy';

/** Has the code `overloaded`. */
export function createBusyRefusal(): ClusterError {
  return new ClusterError('overloaded', busyText);
}

/** Other nodes send only its text. */
export function isBusyRefusal({ code, message }: ClusterError): boolean {
  return code === 'overloaded' && message.endsWith(busyText);
}
