/** The client for browsers and other runtimes with a WebSocket. It has no dependencies. */
export { type DefinedEvent, defineEvent, type EventDefinition } from '../../cluster/bus/define-event.js';
export {
  call,
  defineService,
  type InferredMethod,
  oneWay,
  type ServiceContract,
  stream,
} from '../../cluster/rpc/contract.js';
export { type DefinedError, defineError, type ErrorDefinition } from '../../cluster/rpc/define-error.js';
export { ClusterError, type ErrorCode } from '../../base/errors.js';
export type { BusEvent, Receipt } from '../../cluster/bus/api.js';
export type {
  HistoryAnswer,
  HistoryEntry,
  HistoryEntryQuery,
  HistoryPage,
  HistoryPoint,
  HistoryQuery,
  HistorySelection,
} from '../../features/history/api.js';
export { connect } from './connect.js';
export type {
  BrowserCallOptions,
  BrowserClient,
  BrowserOptions,
  BrowserService,
  BrowserState,
  BrowserSubscription,
} from './client-types.js';
