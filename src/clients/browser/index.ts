/** The client for browsers and other runtimes with a WebSocket. It has no dependencies. */
export { type DefinedEvent, defineEvent, type EventDefinition } from '../../cluster/bus/define-event.ts';
export {
  call,
  defineService,
  type InferredMethod,
  oneWay,
  type ServiceContract,
  stream,
} from '../../cluster/rpc/contract.ts';
export { type DefinedError, defineError, type ErrorDefinition } from '../../cluster/rpc/define-error.ts';
export { ClusterError, type ErrorCode } from '../../base/errors.ts';
export type { BusEvent, Receipt } from '../../cluster/bus/api.ts';
export type {
  HistoryAnswer,
  HistoryEntry,
  HistoryEntryQuery,
  HistoryPage,
  HistoryPoint,
  HistoryQuery,
  HistorySelection,
} from '../../features/history/api.ts';
export { connect } from './connect.ts';
export type {
  BrowserCallOptions,
  BrowserClient,
  BrowserOptions,
  BrowserService,
  BrowserState,
  BrowserSubscription,
} from './client-types.ts';
