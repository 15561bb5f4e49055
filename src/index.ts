/**
 * The public API. What a typical service needs comes first, then the features, then the interfaces for those who extend
 * a node, and deprecated names last.
 */

// Nodes and their options
export { createNode } from './node/create-node.ts';
export type { ClusterNode } from './node/cluster-node.ts';
export type { EngineName, NodeOptions } from './node/options/node-options.ts';
export type { CoreNodeOptions, TlsOptions } from './node/options/core-options.ts';
export type { CoreNode } from './node/core-node.ts';
export type { ProcessFacts } from './base/process-info.ts';
export { packageVersion } from './base/version.ts';
export type { Account, Accounts, PasswordAccount, Role, Roles } from './cluster/access/options.ts';
export { defaultPort, lan, local, type Profile, wan } from './cluster/membership/node-profiles.ts';
export type { StaticNode } from './cluster/membership/static-membership.ts';
export type { NodeState } from './host/host-node.ts';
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
} from './cluster/rpc/service-types.ts';
export type {
  ClientOptions,
  IncompatibleInstance,
  RpcInvokeOptions,
  RpcManager,
  ServiceRegistration,
  WaitOptions,
} from './cluster/rpc/rpc-manager.ts';
export type {
  InstanceEvent,
  InvokeOptions,
  MethodKind,
  RpcApi,
  ServiceDescription,
  ServiceInstance,
} from './cluster/rpc/api.ts';
export type { CreditRequest, CreditSource } from './cluster/rpc/credit-source.ts';
export { cacheCalls, type CacheCallsOptions, type CallCache } from './cluster/rpc/interceptors/cache-calls.ts';
export { fallbackCalls, type FallbackCallsOptions } from './cluster/rpc/interceptors/fallback-calls.ts';
export { limitCalls, type LimitCallsOptions } from './cluster/rpc/interceptors/limit-calls.ts';
export type { BreakerOptions } from './cluster/rpc/machine/breaker.ts';
export type { RetryOptions } from './cluster/rpc/machine/retry-policy.ts';
export { plainData, type PlainDataSchema } from './cluster/rpc/plain-data.ts';
export type { RpcOptions } from './cluster/rpc/rpc-options.ts';
export { fromCredit, type LossyPolicy, type LossySource, withOverflow } from './cluster/rpc/sources.ts';
export { type CallTracing, traceCalls } from './cluster/rpc/trace-calls.ts';
export type { PlainData } from './io/codec/plain-data-type.ts';
export { type ClassOptions, registerClass } from './io/codec/register-class.ts';

// Events
export { type DefinedEvent, defineEvent, type EventDefinition } from './cluster/bus/define-event.ts';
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
} from './cluster/bus/event-bus.ts';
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
} from './cluster/bus/api.ts';
export { segmentToText, topicSegment } from './base/topic.ts';
export type { TopicOwner } from './cluster/access/topic-owners.ts';
export { createLocalBus, type LocalBusOptions } from './cluster/bus/create-local-bus.ts';
export type { ExplainedGroup, ExplainedNode, ExplainedSubscription, Explanation } from './cluster/bus/explain.ts';
export type { AccessRequest, BusHooks, Draft } from './cluster/bus/hooks.ts';
export type { BusLinkInfo } from './cluster/bus/link-info.ts';
export type { BusObservable } from './cluster/bus/observe.ts';
export type { NodeBusOptions } from './cluster/bus/options.ts';
export type { EventSource, PublishFromOptions, PublishFromReport } from './cluster/bus/publish-from.ts';
export { decodeWith } from './cluster/bus/schema.ts';

// Errors
export { ClusterError, type ErrorCode, mayHaveRun } from './base/errors.ts';
export { type DefinedError, defineError, type ErrorDefinition } from './cluster/rpc/define-error.ts';
export { notExecuted } from './cluster/rpc/not-executed.ts';

// Context and cancellation
export type {
  ContextOptions,
  Contexts,
  HandlerContext,
  HandlerKind,
  Middleware,
  RequestContext,
} from './cluster/rpc/context-types.ts';
export type { CancelToken } from './base/cancel.ts';
export type { Unlisten } from './base/listeners.ts';

// Members and health
export type { NodeId } from './base/ids.ts';
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  MembershipHealth,
  MemberStatus,
  PartitionState,
} from './cluster/membership/api.ts';
export type { MembersEvent } from './cluster/membership/members-stream.ts';
export type { Lag } from './host/lag.ts';
export type { Concern, RaisedConcern, WeakPoint } from './host/node-health.ts';
export { type Readiness, readinessOf } from './host/readiness.ts';
export type { Startup, StartupPart } from './host/startup.ts';

// Logging and telemetry
export type { GivenLogger as Logger, LogFields, LogLevel } from './base/logger.ts';
export type { Counter, Gauge, Histogram, MetricLabels, Metrics } from './io/metrics/api.ts';
export { ProcessMetrics } from './io/metrics/process-metrics.ts';
export { JsonLogger, type JsonLoggerOptions } from './io/nodejs/json-logger.ts';
export type { TelemetryOptions } from './node/telemetry/telemetry-options.ts';

// Guests, RSocket clients and processes
export type {
  RsocketAccount,
  RsocketAccountAuthenticator,
  RsocketAuthenticator,
  RsocketClient,
} from './cluster/link/link-options.ts';
export type {
  GuestCallOptions,
  GuestNode,
  GuestSendOptions,
  GuestSubscribeOptions,
  MemberView,
} from './host/commands/guest-node.ts';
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
  LaterOptions,
  ReadOptions,
  StreamConsumer,
  StreamDefinition,
  StreamEvent,
  StreamGap,
  StreamInfo,
  StreamOpenOptions,
  StreamReading,
  StreamRetention,
  Streams,
  StreamSettings,
  StreamSource,
  UpstreamInfo,
} from './state/streams/api.ts';

// Objects
export { defineObject } from './features/objects/define-object.ts';
export type {
  CheckedObject,
  KeyedObject,
  KeyedObjects,
  NamedType,
  NoMethods,
  ObjectCallOptions,
  ObjectClient,
  ObjectDefinition,
  ObjectMethods,
  ObjectReads,
  ObjectSchedule,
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
  JobInfo,
  JobListOptions,
  JobListState,
  JobOptions,
  JobPage,
  JobRun,
  Jobs,
  JobStart,
  JobStatus,
  JobTime,
  JobWaitOptions,
  NewJobRun,
  TypedJobStart,
} from './features/jobs/api.ts';
export { RetryLaterError, UnrecoverableError } from './features/jobs/api/job-errors.ts';
export type { ErrorRecord } from './base/error-record.ts';

// Registry and shared data
export type {
  LocalMap,
  SharedCollection,
  SharedCounter,
  SharedData,
  SharedItemChange,
  SharedMap,
  SharedMapChange,
  SharedQueue,
  SharedSet,
  SharedTakeOptions,
  SharedWriteOptions,
} from './features/shared/api.ts';
export type {
  DirectoryEntry,
  DirectoryEvent,
  DirectoryFacts,
  DirectoryHandle,
  Leader,
  LockOptions,
  Registry,
  RegistryEvent,
  RegistryLock,
  RegistryPutOptions,
  RegistryReadOptions,
  RegistrySession,
  RegistryState,
  RegistryWatchOptions,
  RegistryWriteOptions,
} from './state/registry/api.ts';
export { TokenFence } from './state/registry/client/token-fence.ts';
export type { RegistryOptions } from './state/registry/options.ts';
export { readRegistryConfig } from './state/registry/registry-config.ts';

// Resources and configuration
export type {
  CommitOptions,
  NodeReport,
  NodeSelection,
  ResourceChange,
  ResourceCommit,
  ResourceDifference,
  ResourceFault,
  ResourceInfo,
  ResourceRevision,
  Resources,
  ResourceSource,
  ResourceState,
} from './state/resources/api.ts';
export type { ResourceOptions } from './node/options/resource-options.ts';
export type { ClusterConfig, ConfigSchema } from './state/resources/node-resources.ts';

// Devices
export type {
  DeviceCommandFailure,
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceExportFilter,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceInfo,
  DeviceLogEntry,
  DeviceName,
  DevicePage,
  DevicePoint,
  DevicePutTrial,
  DeviceQuery,
  Devices,
  DeviceState,
  DeviceStatus,
  DeviceValues,
  DeviceWanted,
  ExportedDevice,
  WantedState,
  WantedValues,
  WantOptions,
} from './features/devices/api.ts';
export type { Admission, Authenticate, ConnectAttempt } from './features/devices/api/device.ts';
export type { GatewayOptions } from './features/devices/api/gateway-options.ts';
export {
  type CreateComponent,
  createGateway,
  type NodeGateway,
  type NodeGatewayOptions,
} from './features/devices/api/gateway.ts';
export type { LoginPass } from './features/devices/api/login-pass.ts';
export type {
  CommandModel,
  EventModel,
  ProductModel,
  ProductPolicy,
  ThingModel,
  ValueModel,
} from './features/devices/api/product.ts';
export type { DeviceRotationOptions, RotatedSecret, RotationOptions } from './features/devices/api/rotations.ts';
export type { GatewayCounters, GatewayStats, RefusedMessage } from './features/devices/gateway/gateway-counters.ts';
export type { DeviceListenerOptions } from './features/devices/listeners/options.ts';
export type { DeviceListener } from './features/devices/listeners/running-listener.ts';
export { startListener } from './features/devices/listeners/start-listener.ts';
export type { ModbusRegister } from './features/devices/network/modbus/register-table.ts';
export { loadProducts } from './features/devices/products/load-products.ts';
export { loadDeviceProtocol, type ProtocolSource } from './features/devices/products/load-protocol.ts';
export type {
  DeviceSimulation,
  SimulatedDevice,
  SimulationStats,
} from './features/devices/simulated/device-simulation.ts';
export type { DeviceBehavior, SimulatedEvent } from './features/devices/simulated/machine/device-plan.ts';
export type { SimulationOptions } from './features/devices/simulated/options.ts';
export { simulateDevices } from './features/devices/simulated/simulate-devices.ts';

// Edges, files and rollouts
export type {
  FileInfo,
  Files,
  FilesOptions,
  GetFileOptions,
  PutFileOptions,
  SignedFile,
} from './features/files/api.ts';
export type {
  RolloutDevice,
  RolloutDevicePage,
  RolloutDeviceQuery,
  RolloutDeviceState,
  Rollouts,
  RolloutState,
  RolloutStatus,
} from './features/rollouts/api.ts';
export type { EdgeOptions } from './features/edge/options.ts';

// MQTT
export { createMqttBroker, type MqttBroker } from './features/broker/mqtt-broker.ts';
export type {
  BrokerAdmission,
  BrokerAuthenticate,
  BrokerAuthExchange,
  BrokerAuthMethod,
  BrokerAuthStep,
  BrokerGrant,
  BrokerLoginAnswer,
  BrokerRights,
} from './features/broker/access.ts';
export type { DenyRule, DenyTarget } from './features/broker/access/deny-list.ts';
export type { DenyReport } from './features/broker/admin-rows.ts';
export type { BrokerCounters } from './features/broker/broker-counters.ts';
export type { MqttTls } from './features/broker/listener-options.ts';
export type { MqttLogin } from './features/broker/logins/login-options.ts';
export { createMqttGateway, type MqttGateway } from './features/broker/mqtt-gateway.ts';
export type { BrokerLimits, MqttBrokerOptions, MqttGatewayOptions, MqttListener } from './features/broker/options.ts';

// History
export type {
  History,
  HistoryAggregate,
  HistoryAnswer,
  HistoryCompleteness,
  HistoryCorrected,
  HistoryCorrection,
  HistoryEntry,
  HistoryEntryKind,
  HistoryEntryQuery,
  HistoryFill,
  HistoryInfo,
  HistoryMove,
  HistoryPage,
  HistoryPaging,
  HistoryPoint,
  HistoryQuery,
  HistoryRange,
  HistoryRemovedRange,
  HistorySelection,
  HistorySeries,
  HistoryTime,
  HistoryValue,
  HistoryWrittenPoint,
} from './features/history/api.ts';
export type { HistoryOptions } from './features/history/options.ts';

// Rules and alarms
export { type NodeRules, type RuleOptions, startRules } from './features/rules/node-rules.ts';
export type {
  Alarm,
  AlarmDelivery,
  AlarmPage,
  AlarmQuery,
  AlarmReading,
  AlarmRequest,
  Alarms,
  AlarmSeverity,
  Mute,
  MuteChange,
  MuteRequest,
  MuteTarget,
} from './features/rules/api/rule-state.ts';
export { clusterAlarms } from './features/rules/cluster/cluster-alarms.ts';
export type { RuleRunnerOptions, RuleStats } from './features/rules/runner-options.ts';

// Bridges
export type {
  BridgeCounters,
  BridgeDropReason,
  BridgeInfo,
  BridgeIntakeCounters,
  BridgePage,
  BridgePartInfo,
  BridgeReceiveCounters,
  Bridges,
  BridgeSendOptions,
  BridgeServerInfo,
  BridgeState,
} from './features/bridges/api.ts';

// Console
export { createConsole, type NodeConsole } from './console/create-console.ts';
export type { ConsoleAuthenticate } from './console/access/request-guard.ts';
export type { ConsoleOptions } from './console/console-options.ts';
export type { AuditEntry } from './host/audit-store.ts';
export type { ConsoleUser } from './node/logins/caller.ts';
export type { ConsoleAccount, ConsoleLogin } from './node/logins/logins.ts';

// For extenders: node parts, transports and codecs
export type { Address } from './base/address.ts';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from './base/clock.ts';
export type { Random } from './base/random.ts';
export type { Cipher, Secrets } from './base/secrets.ts';
export type { Link, Links } from './cluster/link/api.ts';
export type { Membership } from './cluster/membership/api.ts';
export type { Codec } from './io/codec/api.ts';
export type {
  Connection,
  ConnectionHandlers,
  Connections,
  ConnectionServer,
  DialOptions,
  PeerCertificate,
} from './io/transport/connections.ts';
export type { DatagramHandler, Datagrams, DatagramSocket } from './io/transport/datagrams.ts';
export type { NodeExtension } from './node/node-extension.ts';
export type { NodeParts } from './state/placement/feature.ts';

// For extenders: storage, registry backends and resource kinds
export type {
  ResourceDocument,
  ResourceFile,
  ResourceKind,
  ResourceStage,
  RunningResource,
} from './host/resource-kind.ts';
export type { NodeStorage } from './io/storage/api.ts';
export type {
  BatchOrigin,
  Durability,
  GapBatch,
  Log,
  LogBatch,
  LogHold,
  LogLoss,
  LogOptions,
  LogReader,
  LogRecord,
  LogRetention,
  Logs,
  NewBatch,
  RecordBatch,
} from './io/storage/log.ts';
export { RecordCursor } from './io/storage/machine/record-cursor.ts';
export { RecordWriter } from './io/storage/machine/record-writer.ts';
export type { StateChange, StateStore, StateTable } from './io/storage/state-store.ts';
export type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryChange,
  RegistryCommit,
  RegistryCondition,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
  RegistryProvider,
  RegistryWrite,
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
  DecodedItem,
  DeviceClient,
  DeviceClientHandlers,
  DeviceCommand,
  DeviceFault,
  DeviceLogin,
  DeviceMessage,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  DeviceRequest,
  DeviceSignal,
  DirectoryAnswer,
  DirectoryQuestion,
  EncodedCommand,
  Framing,
  HostState,
  LengthField,
  MessageOutcome,
  NetworkComponent,
  RequestRoute,
  TransportMessage,
} from './features/devices/api/device.ts';
export type {
  SessionFeatures,
  SessionGrant,
  SessionOwner,
  SessionRefusal,
  SessionRequest,
  SessionWill,
} from './features/devices/api/session-owner.ts';
export { defineDeviceProtocol } from './features/devices/gateway/define-device-protocol.ts';

// For extenders: rule steps and bridge connectors
export type {
  RuleContext,
  RuleCounters,
  RuleExtensions,
  RuleField,
  RuleFieldMap,
  RuleFunctions,
  RuleMessage,
  RuleNode,
  RuleStep,
  RuleSteps,
  RuleValue,
} from './features/rules/api.ts';
export type {
  BridgeConnector,
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeLink,
  BridgeMessage,
  BridgePlan,
  BridgeServer,
  BridgeSettings,
  BridgeTls,
  ReceivedMessage,
  WaitingRetained,
  WantedRetained,
} from './features/bridges/api/bridge.ts';
export { defineRuleStep } from './features/rules/define-rule-step.ts';

// Deprecated names of earlier releases
export {
  type BusDoor,
  connectStock,
  type RpcDoor,
  type StockAuthenticator,
  type StockClient,
  type StockOptions,
  type StockServer,
} from './node/legacy-names.ts';
