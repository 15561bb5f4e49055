/**
 * The public API. What a typical service needs comes first, then the features, then the interfaces for those who extend
 * a node, and deprecated names last.
 */

// Nodes and their options
export { createNode } from './node/create-node.js';
export type { ClusterNode } from './node/cluster-node.js';
export type { EngineName, NodeOptions } from './node/options/node-options.js';
export type { CoreNodeOptions, TlsOptions } from './node/options/core-options.js';
export type { CoreNode } from './node/core-node.js';
export type { ProcessFacts } from './base/process-info.js';
export { packageVersion } from './base/version.js';
export type { Account, Accounts, PasswordAccount, Role, Roles } from './cluster/access/options.js';
export { defaultPort, lan, local, type Profile, wan } from './cluster/membership/node-profiles.js';
export type { StaticNode } from './cluster/membership/static-membership.js';
export type { NodeState } from './host/host-node.js';
export type { KeyRing } from './node/key-ring.js';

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
} from './cluster/rpc/contract.js';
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
} from './cluster/rpc/service-types.js';
export type {
  ClientOptions,
  IncompatibleInstance,
  RpcInvokeOptions,
  RpcManager,
  ServiceRegistration,
  WaitOptions,
} from './cluster/rpc/rpc-manager.js';
export type {
  InstanceEvent,
  InvokeOptions,
  MethodKind,
  RpcApi,
  ServiceDescription,
  ServiceInstance,
} from './cluster/rpc/api.js';
export type { CreditRequest, CreditSource } from './cluster/rpc/credit-source.js';
export { cacheCalls, type CacheCallsOptions, type CallCache } from './cluster/rpc/interceptors/cache-calls.js';
export { fallbackCalls, type FallbackCallsOptions } from './cluster/rpc/interceptors/fallback-calls.js';
export { limitCalls, type LimitCallsOptions } from './cluster/rpc/interceptors/limit-calls.js';
export type { BreakerOptions } from './cluster/rpc/machine/breaker.js';
export type { RetryOptions } from './cluster/rpc/machine/retry-policy.js';
export { plainData, type PlainDataSchema } from './cluster/rpc/plain-data.js';
export type { RpcOptions } from './cluster/rpc/rpc-options.js';
export { fromCredit, type LossyPolicy, type LossySource, withOverflow } from './cluster/rpc/sources.js';
export { type CallTracing, traceCalls } from './cluster/rpc/trace-calls.js';
export type { PlainData } from './io/codec/plain-data-type.js';
export { type ClassOptions, registerClass } from './io/codec/register-class.js';

// Events
export { type DefinedEvent, defineEvent, type EventDefinition } from './cluster/bus/define-event.js';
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
} from './cluster/bus/event-bus.js';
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
} from './cluster/bus/api.js';
export { segmentToText, topicSegment } from './base/topic.js';
export type { TopicOwner } from './cluster/access/topic-owners.js';
export { createLocalBus, type LocalBusOptions } from './cluster/bus/create-local-bus.js';
export type { ExplainedGroup, ExplainedNode, ExplainedSubscription, Explanation } from './cluster/bus/explain.js';
export type { AccessRequest, BusHooks, Draft } from './cluster/bus/hooks.js';
export type { BusLinkInfo } from './cluster/bus/link-info.js';
export type { BusObservable } from './cluster/bus/observe.js';
export type { NodeBusOptions } from './cluster/bus/options.js';
export type { EventSource, PublishFromOptions, PublishFromReport } from './cluster/bus/publish-from.js';
export { decodeWith } from './cluster/bus/schema.js';

// Errors
export { ClusterError, type ErrorCode, mayHaveRun } from './base/errors.js';
export { type DefinedError, defineError, type ErrorDefinition } from './cluster/rpc/define-error.js';
export { notExecuted } from './cluster/rpc/not-executed.js';

// Context and cancellation
export type {
  ContextOptions,
  Contexts,
  HandlerContext,
  HandlerKind,
  Middleware,
  RequestContext,
} from './cluster/rpc/context-types.js';
export type { CancelToken } from './base/cancel.js';
export type { Unlisten } from './base/listeners.js';

// Members and health
export type { NodeId } from './base/ids.js';
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  MembershipHealth,
  MemberStatus,
  PartitionState,
} from './cluster/membership/api.js';
export type { MembersEvent } from './cluster/membership/members-stream.js';
export type { Lag } from './host/lag.js';
export type { Concern, RaisedConcern, WeakPoint } from './host/node-health.js';
export { type Readiness, readinessOf } from './host/readiness.js';
export type { Startup, StartupPart } from './host/startup.js';

// Logging and telemetry
export type { GivenLogger as Logger, LogFields, LogLevel } from './base/logger.js';
export type { Counter, Gauge, Histogram, MetricLabels, Metrics } from './io/metrics/api.js';
export { ProcessMetrics } from './io/metrics/process-metrics.js';
export { JsonLogger, type JsonLoggerOptions } from './io/nodejs/json-logger.js';
export type { TelemetryOptions } from './node/telemetry/telemetry-options.js';

// Guests, RSocket clients and processes
export type {
  RsocketAccount,
  RsocketAccountAuthenticator,
  RsocketAuthenticator,
  RsocketClient,
} from './cluster/link/link-options.js';
export type {
  GuestCallOptions,
  GuestNode,
  GuestSendOptions,
  GuestSubscribeOptions,
  MemberView,
} from './host/commands/guest-node.js';
export { connectRsocket, type RsocketServer, type RsocketServerOptions } from './node/connect-rsocket.js';
export { connectGuest, type GuestOptions } from './node/guests/connect-guest.js';
export { type ProcessesOptions, runProcesses } from './node/processes/run-processes.js';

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
} from './state/streams/api.js';

// Objects
export { defineObject } from './features/objects/define-object.js';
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
} from './features/objects/api.js';

// Jobs
export { defineJob, type JobContract, type JobSchemas } from './features/jobs/define-job.js';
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
} from './features/jobs/api.js';
export { RetryLaterError, UnrecoverableError } from './features/jobs/api/job-errors.js';
export type { ErrorRecord } from './base/error-record.js';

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
} from './features/shared/api.js';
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
} from './state/registry/api.js';
export { TokenFence } from './state/registry/client/token-fence.js';
export type { RegistryOptions } from './state/registry/options.js';
export { readRegistryConfig } from './state/registry/registry-config.js';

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
} from './state/resources/api.js';
export type { ResourceOptions } from './node/options/resource-options.js';
export type { ClusterConfig, ConfigSchema } from './state/resources/node-resources.js';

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
} from './features/devices/api.js';
export type { Admission, Authenticate, ConnectAttempt } from './features/devices/api/device.js';
export type { GatewayOptions } from './features/devices/api/gateway-options.js';
export {
  type CreateComponent,
  createGateway,
  type NodeGateway,
  type NodeGatewayOptions,
} from './features/devices/api/gateway.js';
export type { LoginPass } from './features/devices/api/login-pass.js';
export type {
  CommandModel,
  EventModel,
  ProductModel,
  ProductPolicy,
  ThingModel,
  ValueModel,
} from './features/devices/api/product.js';
export type { DeviceRotationOptions, RotatedSecret, RotationOptions } from './features/devices/api/rotations.js';
export type { GatewayCounters, GatewayStats, RefusedMessage } from './features/devices/gateway/gateway-counters.js';
export type { DeviceListenerOptions } from './features/devices/listeners/options.js';
export type { DeviceListener } from './features/devices/listeners/running-listener.js';
export { startListener } from './features/devices/listeners/start-listener.js';
export type { ModbusRegister } from './features/devices/network/modbus/register-table.js';
export { loadProducts } from './features/devices/products/load-products.js';
export { loadDeviceProtocol, type ProtocolSource } from './features/devices/products/load-protocol.js';
export type {
  DeviceSimulation,
  SimulatedDevice,
  SimulationStats,
} from './features/devices/simulated/device-simulation.js';
export type { DeviceBehavior, SimulatedEvent } from './features/devices/simulated/machine/device-plan.js';
export type { SimulationOptions } from './features/devices/simulated/options.js';
export { simulateDevices } from './features/devices/simulated/simulate-devices.js';

// Edges, files and rollouts
export type {
  FileInfo,
  Files,
  FilesOptions,
  GetFileOptions,
  PutFileOptions,
  SignedFile,
} from './features/files/api.js';
export type {
  RolloutDevice,
  RolloutDevicePage,
  RolloutDeviceQuery,
  RolloutDeviceState,
  Rollouts,
  RolloutState,
  RolloutStatus,
} from './features/rollouts/api.js';
export type { EdgeOptions } from './features/edge/options.js';

// MQTT
export { createMqttBroker, type MqttBroker } from './features/broker/mqtt-broker.js';
export type {
  BrokerAdmission,
  BrokerAuthenticate,
  BrokerAuthExchange,
  BrokerAuthMethod,
  BrokerAuthStep,
  BrokerGrant,
  BrokerLoginAnswer,
  BrokerRights,
} from './features/broker/access.js';
export type { DenyRule, DenyTarget } from './features/broker/access/deny-list.js';
export type { DenyReport } from './features/broker/admin-rows.js';
export type { BrokerCounters } from './features/broker/broker-counters.js';
export type { MqttTls } from './features/broker/listener-options.js';
export type { MqttLogin } from './features/broker/logins/login-options.js';
export { createMqttGateway, type MqttGateway } from './features/broker/mqtt-gateway.js';
export type { BrokerLimits, MqttBrokerOptions, MqttGatewayOptions, MqttListener } from './features/broker/options.js';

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
} from './features/history/api.js';
export type { HistoryOptions } from './features/history/options.js';

// Rules and alarms
export { type NodeRules, type RuleOptions, startRules } from './features/rules/node-rules.js';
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
} from './features/rules/api/rule-state.js';
export { clusterAlarms } from './features/rules/cluster/cluster-alarms.js';
export type { RuleRunnerOptions, RuleStats } from './features/rules/runner-options.js';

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
} from './features/bridges/api.js';

// Console
export { createConsole, type NodeConsole } from './console/create-console.js';
export type { ConsoleAuthenticate } from './console/access/request-guard.js';
export type { ConsoleOptions } from './console/console-options.js';
export type { AuditEntry } from './host/audit-store.js';
export type { ConsoleUser } from './node/logins/caller.js';
export type { ConsoleAccount, ConsoleLogin } from './node/logins/logins.js';

// For extenders: node parts, transports and codecs
export type { Address } from './base/address.js';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from './base/clock.js';
export type { Random } from './base/random.js';
export type { Cipher, Secrets } from './base/secrets.js';
export type { Link, Links } from './cluster/link/api.js';
export type { Membership } from './cluster/membership/api.js';
export type { Codec } from './io/codec/api.js';
export type {
  Connection,
  ConnectionHandlers,
  Connections,
  ConnectionServer,
  DialOptions,
  PeerCertificate,
} from './io/transport/connections.js';
export type { DatagramHandler, Datagrams, DatagramSocket } from './io/transport/datagrams.js';
export type { NodeExtension } from './node/node-extension.js';
export type { NodeParts } from './state/placement/feature.js';

// For extenders: storage, registry backends and resource kinds
export type {
  ResourceDocument,
  ResourceFile,
  ResourceKind,
  ResourceStage,
  RunningResource,
} from './host/resource-kind.js';
export type { NodeStorage } from './io/storage/api.js';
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
} from './io/storage/log.js';
export { RecordCursor } from './io/storage/machine/record-cursor.js';
export { RecordWriter } from './io/storage/machine/record-writer.js';
export type { StateChange, StateStore, StateTable } from './io/storage/state-store.js';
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
} from './state/registry/api/registry-backend.js';

// For extenders: device protocols
export type {
  CommandFrame,
  DecodeContext,
  FrameCommand,
  FrameMessage,
  ProtocolDefinition,
} from './features/devices/api/device-definition.js';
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
} from './features/devices/api/device.js';
export type {
  SessionFeatures,
  SessionGrant,
  SessionOwner,
  SessionRefusal,
  SessionRequest,
  SessionWill,
} from './features/devices/api/session-owner.js';
export { defineDeviceProtocol } from './features/devices/gateway/define-device-protocol.js';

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
} from './features/rules/api.js';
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
} from './features/bridges/api/bridge.js';
export { defineRuleStep } from './features/rules/define-rule-step.js';

// Deprecated names of earlier releases
export {
  type BusDoor,
  connectStock,
  type RpcDoor,
  type StockAuthenticator,
  type StockClient,
  type StockOptions,
  type StockServer,
} from './node/legacy-names.js';
