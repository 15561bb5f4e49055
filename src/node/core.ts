/**
 * The entry point `scalebus/core`: membership, the bus and calls. Every export except `createNode` is the same as in
 * the main entry point. No file reachable from here imports from `state/` or `features/`, not even a type or with
 * `import()`, so a bundler includes none of their code. `test/tidy.test.ts` checks that.
 */
export { createCoreNode as createNode } from './create-core-node.js';
export type { CoreNode } from './core-node.js';
export type { CoreNodeOptions, TlsOptions } from './options/core-options.js';

export type { BusLinkInfo } from '../cluster/bus/link-info.js';
export type { BusObservable } from '../cluster/bus/observe.js';
export type { AccessRequest, BusHooks, Draft } from '../cluster/bus/hooks.js';
export { decodeWith } from '../cluster/bus/schema.js';
export type {
  BusRequestManyOptions,
  BusRequestOptions,
  BusRespondContext,
  BusRespondHandler,
  EventBus,
  RefusedEvents,
  SubscriptionInfo,
  Undelivered,
  UnknownDelivery,
  UnsentEvents,
} from '../cluster/bus/event-bus.js';
export type { Explanation } from '../cluster/bus/explain.js';
export type { EventSource, PublishFromOptions, PublishFromReport } from '../cluster/bus/publish-from.js';
export type {
  RsocketAccount,
  RsocketAccountAuthenticator,
  RsocketAuthenticator,
  RsocketClient,
} from '../cluster/link/link-options.js';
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
} from '../cluster/rpc/contract.js';
export { type DefinedError, defineError, type ErrorDefinition } from '../cluster/rpc/define-error.js';
export { plainData, type PlainDataSchema } from '../cluster/rpc/plain-data.js';
export type { PlainData } from '../io/codec/plain-data-type.js';
export { type ClassOptions, registerClass } from '../io/codec/register-class.js';
export type {
  ClientOptions,
  IncompatibleInstance,
  RpcInvokeOptions,
  RpcManager,
  ServiceRegistration,
  WaitOptions,
} from '../cluster/rpc/rpc-manager.js';
export type {
  ContextOptions,
  Contexts,
  HandlerContext,
  HandlerKind,
  Middleware,
  RequestContext,
} from '../cluster/rpc/context-types.js';
export type { RpcOptions } from '../cluster/rpc/rpc-options.js';
export type {
  CallAllResult,
  CallContext,
  CallOptions,
  ClientInterceptor,
  CustomSelect,
  OutgoingCall,
  RegisterOptions,
  RpcStream,
  Select,
  SelectCandidate,
  ServerInterceptor,
  ServiceClient,
  ServiceHandlers,
  StreamOptions,
} from '../cluster/rpc/service-types.js';
export { fromCredit, type LossyPolicy, type LossySource, withOverflow } from '../cluster/rpc/sources.js';
export type { CreditRequest, CreditSource } from '../cluster/rpc/credit-source.js';
export { type CallTracing, traceCalls } from '../cluster/rpc/trace-calls.js';
export { cacheCalls, type CacheCallsOptions, type CallCache } from '../cluster/rpc/interceptors/cache-calls.js';
export { fallbackCalls, type FallbackCallsOptions } from '../cluster/rpc/interceptors/fallback-calls.js';
export { limitCalls, type LimitCallsOptions } from '../cluster/rpc/interceptors/limit-calls.js';
export { notExecuted } from '../cluster/rpc/not-executed.js';
export { ClusterError, type ErrorCode, mayHaveRun } from '../base/errors.js';
export type { GivenLogger as Logger, LogFields, LogLevel } from '../base/logger.js';
export { segmentToText, topicSegment } from '../base/topic.js';
export { packageVersion } from '../base/version.js';
export type { NodeBusOptions } from '../cluster/bus/options.js';
export type { NodeState } from '../host/host-node.js';
export { createLocalBus, type LocalBusOptions } from '../cluster/bus/create-local-bus.js';
export type { KeyRing } from './key-ring.js';
export type { MembersEvent } from '../cluster/membership/members-stream.js';
export { type DefinedEvent, defineEvent, type EventDefinition } from '../cluster/bus/define-event.js';
export { JsonLogger, type JsonLoggerOptions } from '../io/nodejs/json-logger.js';
export type { StaticNode } from '../cluster/membership/static-membership.js';
export type { Account, Accounts, PasswordAccount, Role, Roles } from '../cluster/access/options.js';
export { defaultPort, lan, local, type Profile, wan } from '../cluster/membership/node-profiles.js';
export type {
  BusApi,
  BusEvent,
  BusFault,
  BusFaultKind,
  BusSubscription,
  ConfirmLevel,
  ConfirmOptions,
  ConfirmReport,
  EventHandler,
  Gap,
  GroupStrategy,
  OnlyValues,
  OverflowPolicy,
  PublishOptions,
  Receipt,
  RequestManyOptions,
  RequestOptions,
  RespondContext,
  RespondHandler,
  SubscribeOptions,
  SubscriptionStats,
  SubscriptionTiming,
} from '../cluster/bus/api.js';
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  MembershipHealth,
  MemberStatus,
  PartitionState,
} from '../cluster/membership/api.js';
export type { ProcessFacts } from '../base/process-info.js';
export type { InstanceEvent, InvokeOptions, RpcApi, ServiceDescription, ServiceInstance } from '../cluster/rpc/api.js';
export type { Unlisten } from '../base/listeners.js';
export type { CancelToken } from '../base/cancel.js';
export type { ExplainedGroup, ExplainedNode, ExplainedSubscription } from '../cluster/bus/explain.js';
export type { BreakerOptions } from '../cluster/rpc/machine/breaker.js';
export type { RetryOptions } from '../cluster/rpc/machine/retry-policy.js';
export type { MethodKind } from '../cluster/rpc/api.js';
export type { NodeId } from '../base/ids.js';
export type { Address } from '../base/address.js';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from '../base/clock.js';
export type { Random } from '../base/random.js';
export { ProcessMetrics } from '../io/metrics/process-metrics.js';
export type { Codec } from '../io/codec/api.js';
export type { Link, Links } from '../cluster/link/api.js';
export type { Membership } from '../cluster/membership/api.js';
export type { Counter, Gauge, Histogram, Metrics } from '../io/metrics/api.js';
export type { Cipher, Secrets } from '../base/secrets.js';
export type { TelemetryOptions } from './telemetry/telemetry-options.js';
export type { MetricLabels } from '../io/metrics/api.js';
export type { Startup, StartupPart } from '../host/startup.js';
export { type Readiness, readinessOf } from '../host/readiness.js';
