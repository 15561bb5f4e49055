/**
 * Message of the error with which the rule engine rejects an event when the rules of a tenant have used up their budget
 * of evaluation steps. It is defined apart from that budget, so that code can recognize the error without loading the
 * expression language.
 */
import { ClusterError } from './errors.ts';

const busyMessage = 'the rules of the tenant are busy';

/** Creates the `overloaded` error for a tenant whose rules are busy. */
export function createBusyRefusal(): ClusterError {
  return new ClusterError('overloaded', busyMessage);
}

/** Recognizes the error of `createBusyRefusal` by its code and message, which is all that arrives from another node. */
export function isBusyRefusal({ code, message }: ClusterError): boolean {
  return code === 'overloaded' && message.endsWith(busyMessage);
}
