/**
 * The entry point `scalebus/core`: membership, the bus and calls. Every export except `createNode` is the same as in
 * the main entry point. No file reachable from here imports from `state/` or `features/`, not even a type or with
 * `import()`, so a bundler includes none of their code. `test/tidy.test.ts` checks that.
 */
export { createCoreNode as createNode } from './create-core-node.ts';
export type { CoreNode } from './core-node.ts';
export type { CoreNodeOptions, TlsOptions } from './options/core-options.ts';
export type { BusLinkInfo } from '../cluster/bus/link-info.ts';

export type { BusObservable } from '../cluster/bus/observe.ts';
export type { BusHooks } from '../cluster/bus/hooks.ts';
export { decodeWith } from '../cluster/bus/schema.ts';
export type {
  BusRequestOptions,
  BusRespondContext,
  BusRespondHandler,
  EventBus,
  EventSource,
  PublishFromReport,
  SubscriptionInfo,
  Undelivered,
} from '../cluster/bus/event-bus.ts';
export type { Explanation } from '../cluster/bus/explain.ts';
export type { PublishFromOptions } from '../cluster/bus/method-fields.ts';
export type { RsocketAccountAuthenticator, RsocketAuthenticator, RsocketClient } from '../cluster/link/link-options.ts';
export {
  call,
  channel,
  type ContractMethods,
  defineService,
  type InferredMethod,
  type MethodDefinition,
  type MethodOptions,
  oneWay,
  type ServiceContract,
  stream,
} from '../cluster/rpc/contract.ts';
export { type DefinedError, defineError, type ErrorDefinition } from '../cluster/rpc/define-error.ts';
export { plainData, type PlainDataSchema } from '../cluster/rpc/plain-data.ts';
export type { PlainData } from '../io/codec/plain-data-type.ts';
export { type ClassOptions, registerClass } from '../io/codec/register-class.ts';
export type { ClientOptions, RpcManager, ServiceRegistration } from '../cluster/rpc/rpc-manager.ts';
export type { Contexts, HandlerContext, Middleware, RequestContext } from '../cluster/rpc/context-types.ts';
export type { CustomSelect, RegisterOptions, Select } from '../cluster/rpc/call-fields.ts';
export type {
  CallAllResult,
  CallContext,
  CallOptions,
  ClientInterceptor,
  OutgoingCall,
  RpcStream,
  ServerInterceptor,
  ServiceClient,
  ServiceHandlers,
  StreamOptions,
} from '../cluster/rpc/service-types.ts';
export { fromCredit, type LossySource, withOverflow } from '../cluster/rpc/sources.ts';
export type { CreditSource } from '../cluster/rpc/credit-source.ts';
export { type CallTracing, traceCalls } from '../cluster/rpc/trace-calls.ts';
export { cacheCalls, type CacheCallsOptions, type CallCache } from '../cluster/rpc/interceptors/cache-calls.ts';
export { fallbackCalls, type FallbackCallsOptions } from '../cluster/rpc/interceptors/fallback-calls.ts';
export { limitCalls, type LimitCallsOptions } from '../cluster/rpc/interceptors/limit-calls.ts';
export { notExecuted } from '../cluster/rpc/not-executed.ts';
export { ClusterError, type ErrorCode, mayHaveRun } from '../base/errors.ts';
export type { GivenLogger as Logger, LogFields, LogLevel } from '../base/logger.ts';
export { topicSegment } from '../base/topic.ts';
export { packageVersion } from '../base/version.ts';
export type { NodeState } from '../host/host-node.ts';
export { createLocalBus, type LocalBusOptions } from '../cluster/bus/create-local-bus.ts';
export type { KeyRing } from './key-ring.ts';
export type { MembersEvent } from '../cluster/membership/members-stream.ts';
export { type DefinedEvent, defineEvent, type EventDefinition } from '../cluster/bus/define-event.ts';
export { JsonLogger, type JsonLoggerOptions } from '../io/nodejs/json-logger.ts';
export type { Account, Accounts, Role } from '../cluster/access/options.ts';
export { lan, local, type Profile, wan } from '../cluster/membership/node-profiles.ts';
export type {
  BusEvent,
  BusFault,
  BusSubscription,
  ConfirmOptions,
  ConfirmReport,
  EventHandler,
  Gap,
  PublishOptions,
  Receipt,
  SubscribeOptions,
} from '../cluster/bus/api.ts';
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  PartitionState,
} from '../cluster/membership/api.ts';
export type { InstanceEvent, MethodKind, ServiceInstance } from '../cluster/rpc/api.ts';
export type { Unlisten } from '../base/listeners.ts';
export type { CancelToken } from '../base/cancel.ts';
export type { Address } from '../base/address.ts';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from '../base/clock.ts';
export { ProcessMetrics } from '../io/metrics/process-metrics.ts';
export type { Codec } from '../io/codec/api.ts';
export type { Counter, Gauge, Histogram, Metrics } from '../io/metrics/api.ts';
export type { Startup, StartupPart } from '../host/startup.ts';
export type { MetricLabels } from '../io/metrics/api.ts';
export { type Readiness, readinessOf } from '../host/readiness.ts';
