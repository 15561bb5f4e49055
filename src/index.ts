/**
 * The public API. What a typical service needs comes first, then the features, then the interfaces for those who extend
 * a node.
 */

// Nodes and their options
export { createNode } from './node/create-node.ts';
export type { ClusterNode } from './node/cluster-node.ts';
export type { NodeOptions } from './node/options/node-options.ts';
export type { CoreNodeOptions, TlsOptions } from './node/options/core-options.ts';
export type { CoreNode } from './node/core-node.ts';
export { packageVersion } from './base/version.ts';
export type { Account, Accounts, Role } from './cluster/access/options.ts';
export { lan, local, type Profile, wan } from './cluster/membership/node-profiles.ts';
export type { NodeState } from './host/host-node.ts';
export type { Duration, Size, Time } from './config/units.ts';
export type { KeyRing } from './node/key-ring.ts';

// Services and calls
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
} from './cluster/rpc/contract.ts';
export type { CustomSelect, RegisterOptions, Select } from './cluster/rpc/call-fields.ts';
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
} from './cluster/rpc/service-types.ts';
export type { ClientOptions, RpcManager, ServiceRegistration } from './cluster/rpc/rpc-manager.ts';
export type { InstanceEvent, MethodKind, ServiceInstance } from './cluster/rpc/api.ts';
export type { CreditSource } from './cluster/rpc/credit-source.ts';
export { cacheCalls, type CacheCallsOptions, type CallCache } from './cluster/rpc/interceptors/cache-calls.ts';
export { fallbackCalls, type FallbackCallsOptions } from './cluster/rpc/interceptors/fallback-calls.ts';
export { limitCalls, type LimitCallsOptions } from './cluster/rpc/interceptors/limit-calls.ts';
export { plainData, type PlainDataSchema } from './cluster/rpc/plain-data.ts';
export { fromCredit, type LossySource, withOverflow } from './cluster/rpc/sources.ts';
export { type CallTracing, traceCalls } from './cluster/rpc/trace-calls.ts';
export type { PlainData } from './io/codec/plain-data-type.ts';
export { type ClassOptions, registerClass } from './io/codec/register-class.ts';

// Events
export { type DefinedEvent, defineEvent, type EventDefinition } from './cluster/bus/define-event.ts';
export type {
  BusRequestOptions,
  BusRespondContext,
  BusRespondHandler,
  EventBus,
  EventSource,
  PublishFromReport,
  SubscriptionInfo,
  Undelivered,
} from './cluster/bus/event-bus.ts';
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
} from './cluster/bus/api.ts';
export { topicSegment } from './base/topic.ts';
export { createLocalBus, type LocalBusOptions } from './cluster/bus/create-local-bus.ts';
export type { Explanation } from './cluster/bus/explain.ts';
export type { BusHooks } from './cluster/bus/hooks.ts';
export type { BusLinkInfo } from './cluster/bus/link-info.ts';
export type { BusObservable } from './cluster/bus/observe.ts';
export type { PublishFromOptions } from './cluster/bus/method-fields.ts';
export { decodeWith } from './cluster/bus/schema.ts';

// Errors
export { ClusterError, type ErrorCode, mayHaveRun } from './base/errors.ts';
export { type DefinedError, defineError, type ErrorDefinition } from './cluster/rpc/define-error.ts';
export { notExecuted } from './cluster/rpc/not-executed.ts';

// Context and cancellation
export type { Contexts, HandlerContext, Middleware, RequestContext } from './cluster/rpc/context-types.ts';
export type { CancelToken } from './base/cancel.ts';
export type { Unlisten } from './base/listeners.ts';

// Members and health
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  PartitionState,
} from './cluster/membership/api.ts';
export type { MembersEvent } from './cluster/membership/members-stream.ts';
export { type Readiness, readinessOf } from './host/readiness.ts';
export type { Startup, StartupPart } from './host/startup.ts';

// Logging and telemetry
export type { GivenLogger as Logger, LogFields, LogLevel } from './base/logger.ts';
export type { Counter, Gauge, Histogram, MetricLabels, Metrics } from './io/metrics/api.ts';
export { ProcessMetrics } from './io/metrics/process-metrics.ts';
export { JsonLogger, type JsonLoggerOptions } from './io/nodejs/json-logger.ts';

// Guests, RSocket clients and processes
export type { RsocketAccountAuthenticator, RsocketAuthenticator, RsocketClient } from './cluster/link/link-options.ts';
export type { GuestNode, MemberView } from './host/commands/guest-node.ts';
export { connectRsocket, type RsocketServer, type RsocketServerOptions } from './node/connect-rsocket.ts';
export { connectGuest, type GuestOptions } from './node/guests/connect-guest.ts';
export { type ProcessesOptions, runProcesses } from './node/processes/run-processes.ts';

// Streams
export type {
  AppendOptions,
  AppendReceipt,
  ConsumerInfo,
  ConsumerOptions,
  Delivery,
  EventStream,
  HandledEvent,
  HandleOptions,
  ReadOptions,
  RunningHandler,
  StreamConsumer,
  StreamDefinition,
  StreamEvent,
  StreamInfo,
  StreamReading,
  Streams,
} from './state/streams/api.ts';

// Objects
export { defineObject } from './features/objects/define-object.ts';
export type {
  CheckedObject,
  KeyedObject,
  KeyedObjects,
  NamedType,
  NoMethods,
  ObjectAppendOptions,
  ObjectCallOptions,
  ObjectClient,
  ObjectDefinition,
  ObjectJobStart,
  ObjectMethods,
  ObjectNode,
  ObjectReads,
  ObjectSchemas,
  ObjectType,
  ObjectView,
} from './features/objects/api.ts';

// Jobs
export { defineJob, type JobContract, type JobSchemas } from './features/jobs/define-job.ts';
export type {
  ActiveJobRun,
  DefinedJob,
  JobHandler,
  JobOptions,
  JobPage,
  JobRun,
  Jobs,
  JobStart,
  JobStatus,
} from './features/jobs/api.ts';
export { RetryLaterError, UnrecoverableError } from './features/jobs/api/job-errors.ts';

// Registry and shared data
export type { LocalMap, SharedCounter, SharedData, SharedMap, SharedQueue, SharedSet } from './features/shared/api.ts';
export type {
  DirectoryEntry,
  DirectoryEvent,
  DirectoryHandle,
  Leader,
  LockOptions,
  Registry,
  RegistryEvent,
  RegistryLock,
  RegistrySession,
} from './state/registry/api.ts';
export { TokenFence } from './state/registry/client/token-fence.ts';
export type { RegistryOptions } from './state/registry/options.ts';
export { readRegistryConfig } from './state/registry/registry-config.ts';

// Resources and configuration
export type {
  NodeReport,
  ResourceCommit,
  ResourceDifference,
  ResourceInfo,
  ResourceRevision,
  Resources,
  ResourceSource,
} from './state/resources/api.ts';
export type { ClusterConfig } from './state/resources/node-resources.ts';

// Devices
export type {
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceFilter,
  DeviceInfo,
  DeviceLogEntry,
  DeviceName,
  DevicePage,
  DevicePoint,
  DevicePutTrial,
  Devices,
  DeviceState,
  DeviceStatus,
  DeviceValues,
  ExportedDevice,
  ProductDevices,
  WantedValues,
} from './features/devices/api.ts';
export type {
  Admission,
  Authenticate,
  AcceptedHandshake,
  ConnectAttempt,
  WebSocketHandshake,
  DeviceFault,
  MessageOutcome,
  RequestRoute,
} from './features/devices/api/device.ts';
export type {
  DeviceContext,
  DeviceHandlers,
  DeviceResponder,
  DeviceSession,
  DeviceSessionEnd,
  DeviceSessionOptions,
} from './features/devices/api/device-session.ts';
export { createGateway, type NodeGateway, type NodeGatewayOptions } from './features/devices/api/gateway.ts';
export type {
  DeviceEvent,
  DeviceMessages,
  DeviceReport,
  ProductContract,
} from './features/devices/api/product-contract.ts';
export type { ProductSession } from './features/devices/api/product-session.ts';
export type { ProductModel } from './features/devices/api/product.ts';
export type { RotatedSecret } from './features/devices/api/rotations.ts';
export type { GatewayStats } from './features/devices/session/gateway-counters.ts';
export type { DeviceListenerOptions } from './features/devices/listeners/options.ts';
export type { DeviceListener } from './features/devices/listeners/running-listener.ts';
export { startListener } from './features/devices/listeners/start-listener.ts';
export { defineProduct } from './features/devices/products/define-product.ts';
export { loadProducts } from './features/devices/products/load-products.ts';
export { loadDeviceProtocol } from './features/devices/products/load-protocol.ts';
export type {
  DeviceSimulation,
  SimulatedDevice,
  SimulationStats,
} from './features/devices/simulated/device-simulation.ts';
export type { DeviceBehavior } from './features/devices/simulated/machine/device-plan.ts';
export type { SimulationOptions } from './features/devices/simulated/options.ts';
export { simulateDevices } from './features/devices/simulated/simulate-devices.ts';

// Edges, files and rollouts
export type { FileInfo, Files, SignedFile } from './features/files/api.ts';
export type { RolloutDevicePage, Rollouts, RolloutStatus } from './features/rollouts/api.ts';

// MQTT
export { createMqttBroker, type MqttBroker } from './features/broker/mqtt-broker.ts';
export type { BrokerAuthenticate, BrokerAuthMethod, BrokerLoginAnswer } from './features/broker/access.ts';
export type { DenyRule } from './features/broker/access/deny-list.ts';
export type { DenyReport } from './features/broker/admin-rows.ts';
export type { BrokerCounters } from './features/broker/broker-counters.ts';
export { createMqttGateway, type MqttGateway } from './features/broker/mqtt-gateway.ts';
export type { MqttBrokerOptions, MqttGatewayOptions } from './features/broker/options.ts';

// History
export type {
  History,
  HistoryAnswer,
  HistoryCorrected,
  HistoryEntry,
  HistoryInfo,
  HistoryPage,
  HistoryPoint,
  HistoryQuery,
  HistorySeries,
} from './features/history/api.ts';

// Rules and alarms
export {
  type NodeRules,
  pauseRule,
  replayRule,
  resumeRule,
  type RuleOptions,
  startRules,
} from './features/rules/node-rules.ts';
export type { InlineRule } from './features/rules/options.ts';
export type { RuleReplay } from './features/rules/cluster/rule-results.ts';
export type { Alarm, AlarmPage, AlarmQuery, Alarms, Mute, MuteChange } from './features/rules/api/rule-state.ts';
export { clusterAlarms } from './features/rules/cluster/cluster-alarms.ts';
export type { RuleStats } from './features/rules/runner-options.ts';

// Bridges
export type { BridgeInfo, Bridges } from './features/bridges/api.ts';

// Console
export { createConsole, type NodeConsole } from './console/create-console.ts';
export type { ConsoleAuthenticate } from './console/access/request-guard.ts';
export type { ConsoleOptions } from './console/console-options.ts';
export type { ConsoleUser } from './node/logins/caller.ts';

// For extenders: node parts, transports and codecs
export type { Address } from './base/address.ts';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from './base/clock.ts';
export type { Codec } from './io/codec/api.ts';
export type { Connection, ConnectionHandlers, Connections, ConnectionServer } from './io/transport/connections.ts';
export type { NodeExtension } from './node/node-extension.ts';
export type { HostParts as NodeParts } from './host/host-parts.ts';

// For extenders: storage, registry backends and resource kinds
export type { ResourceDocument, ResourceKind, RunningResource } from './host/resource-kind.ts';
export type { NodeStorage } from './io/storage/api.ts';
export type { Log, LogBatch, LogHold, LogReader, Logs, NewBatch } from './io/storage/log.ts';
export { RecordCursor } from './io/storage/machine/record-cursor.ts';
export { RecordWriter } from './io/storage/machine/record-writer.ts';
export type { StateStore, StateTable } from './io/storage/state-store.ts';
export type {
  CommitResult,
  RegistryBackend,
  RegistryChange,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
  RegistryProvider,
} from './state/registry/api/registry-backend.ts';

// For extenders: device protocols
export type {
  CommandFrame,
  DecodeContext,
  FrameCommand,
  FrameMessage,
  ProtocolDefinition,
} from './features/devices/api/device-definition.ts';
export type {
  CloseReason,
  Decoded,
  DeviceClient,
  DeviceClientHandlers,
  DeviceCommand,
  DeviceMessage,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  NetworkComponent,
  TransportMessage,
} from './features/devices/api/device.ts';
export { defineDeviceProtocol } from './features/devices/gateway/define-device-protocol.ts';

// For extenders: rule steps and bridge connectors
export type {
  RuleContext,
  RuleField,
  RuleFieldMap,
  RuleMessage,
  RuleNode,
  RuleStep,
  RuleValue,
} from './features/rules/api.ts';
export type {
  BridgeConnector,
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeLink,
  BridgeMessage,
  ReceivedMessage,
  WantedRetained,
} from './features/bridges/api/bridge.ts';
export { defineRuleStep } from './features/rules/define-rule-step.ts';
