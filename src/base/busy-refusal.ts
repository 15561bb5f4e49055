/**
 * Message of the error with which rules refuse an event when their tenant has used up its budget of steps. It is not
 * defined with that budget, because every program would then load the expression language.
 */
import { ClusterError } from './errors.js';

const busyMessage = 'the rules of the tenant are busy';

/** Creates the `overloaded` error for a tenant whose rules are busy. */
export function createBusyRefusal(): ClusterError {
  return new ClusterError('overloaded', busyMessage);
}

/** Recognizes the error of `createBusyRefusal` by its code and message, which is all that arrives from another node. */
export function isBusyRefusal({ code, message }: ClusterError): boolean {
  return code === 'overloaded' && message.endsWith(busyMessage);
}
