/**
 * The public surface. The first part is for programs that embed a node; the second, marked, for those who extend it: transports,
 * codecs, device protocols, rule nodes.
 */

// For users.
export type { BusLinkInfo } from './bus/link-info.js';
export type { BusObservable } from './bus/observe.js';
export type { AccessRequest, BusHooks, Draft } from './bus/hooks.js';
export { decodeWith } from './bus/schema.js';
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
} from './bus/event-bus.js';
export type { Explanation } from './bus/explain.js';
export type { EventSource, PublishFromOptions, PublishFromReport } from './bus/publish-from.js';
export type { RsocketAuthenticator, RsocketClient } from './cluster/link/link-options.js';
export {
  call,
  channel,
  type ContractMethods,
  defineService,
  type MethodDefinition,
  type MethodOptions,
  oneWay,
  type ServiceContract,
  stream,
} from './cluster/rpc/contract.js';
export type {
  ClientOptions,
  IncompatibleInstance,
  RpcInvokeOptions,
  RpcManager,
  ServiceRegistration,
  WaitOptions,
} from './cluster/rpc/rpc-manager.js';
export type { RpcOptions } from './cluster/rpc/rpc-options.js';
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
export { fromCredit, type LossyPolicy, type LossySource, withOverflow } from './cluster/rpc/sources.js';
export type { CreditRequest, CreditSource } from './spi/credit-source.js';
export { type CallTracing, traceCalls } from './cluster/rpc/trace-calls.js';
export { readRegistryConfig } from './runtime/registry/registry-config.js';
export { cacheCalls, type CacheCallsOptions, type CallCache } from './runtime/interceptors/cache-calls.js';
export { fallbackCalls, type FallbackCallsOptions } from './runtime/interceptors/fallback-calls.js';
export { limitCalls, type LimitCallsOptions } from './runtime/interceptors/limit-calls.js';
export { ClusterError, type ErrorCode, mayHaveRun } from './core/errors.js';
export type { GivenLogger as Logger, LogFields } from './core/logger.js';
export { segmentToText, topicSegment } from './core/topic.js';
export { packageVersion } from './core/version.js';
export type { GatewayOptions } from './device/gateway/device-gateway.js';
export type { GatewayCounters, GatewayStats, RefusedMessage } from './device/gateway/gateway-counters.js';
export type { RuleStats } from './rule/runner-options.js';
export { clusterAlarms } from './runtime/rules/cluster-alarms.js';
export type { Alarm, AlarmPage, AlarmQuery, AlarmRequest, Alarms, AlarmSeverity } from './spi/rule-state.js';
export type { NodeBusOptions } from './runtime/options/bus-options.js';
export type { ClusterNode, NodeState } from './runtime/cluster-node.js';
export { connectGuest, type GuestOptions } from './runtime/connect-guest.js';
export { connectRsocket, type RsocketServer, type RsocketServerOptions } from './runtime/connect-rsocket.js';
export { createLocalBus, type LocalBusOptions } from './runtime/create-local-bus.js';
export { type ProcessesOptions, runProcesses } from './runtime/processes/run-processes.js';
export { createNode } from './runtime/create-node.js';
export type { GuestNode, MemberView } from './runtime/guest-node.js';
export type { KeyRing } from './runtime/key-ring.js';
export type { MembersEvent } from './runtime/members-stream.js';
export { type DefinedEvent, defineEvent, type EventDefinition } from './bus/define-event.js';
export { loadProducts } from './runtime/products/load-products.js';
export { loadDeviceProtocol, type ProtocolSource } from './runtime/products/load-protocol.js';
export type { CommandModel, EventModel, ProductModel, ProductPolicy, ThingModel, ValueModel } from './spi/product.js';
export { createGateway, type CreateComponent, type NodeGateway, type NodeGatewayOptions } from './runtime/gateway.js';
export { createConsole, type NodeConsole } from './runtime/console.js';
export type { ConsoleOptions } from './runtime/console/console-options.js';
export type { AuditEntry } from './console/access/audit-log.js';
export type { ConsoleUser } from './console/access/caller.js';
export type { ConsoleAccount, ConsoleLogin } from './console/access/logins.js';
export type { ConsoleAuthenticate } from './console/access/request-guard.js';
export { createMqttBroker, type MqttBroker } from './runtime/mqtt-broker.js';
export type { MqttBrokerOptions } from './runtime/broker/mqtt-broker-options.js';
export type {
  BrokerAdmission,
  BrokerAuthenticate,
  BrokerAuthExchange,
  BrokerAuthMethod,
  BrokerAuthStep,
  BrokerGrant,
  BrokerLoginAnswer,
  BrokerRights,
} from './broker/access.js';
export type { DenyRule, DenyTarget } from './broker/access/deny-list.js';
export type { DenyReport } from './runtime/broker/deny-contract.js';
export type { MqttListener, MqttTls } from './runtime/broker/listener-options.js';
export type { MqttLogin } from './runtime/broker/login-options.js';
export type { BrokerCounters } from './broker/broker-counters.js';
export type { BrokerLimits } from './broker/broker-options.js';
export { startListener } from './runtime/listeners/start-listener.js';
export type { DeviceListener } from './runtime/listeners/running-listener.js';
export type { DeviceListenerOptions } from './runtime/listeners/device-listener-options.js';
export type { ModbusRegister } from './network/modbus/register-table.js';
export { defineDeviceProtocol } from './device/gateway/define-device-protocol.js';
export type {
  CommandFrame,
  DecodeContext,
  FrameCommand,
  FrameMessage,
  ProtocolDefinition,
} from './spi/device-definition.js';
export type { Framing, LengthField } from './spi/device.js';
export { createMqttGateway, type MqttGateway, type MqttGatewayOptions } from './runtime/mqtt-gateway.js';
export { JsonLogger, type JsonLoggerOptions, type LogLevel } from './runtime/nodejs/json-logger.js';
export type { NodeExtension } from './runtime/node-extension.js';
export { type NodeRules, type RuleOptions, startRules } from './runtime/node-rules.js';
export type { StaticNode } from './cluster/membership/static-membership.js';
export type { Account, Accounts, Role, Roles } from './runtime/options/account-options.js';
export type { EdgeOptions } from './runtime/options/edge-options.js';
export type { EngineName, NodeOptions, TlsOptions } from './runtime/options/node-options.js';
export { defaultPort, lan, local, type Profile, wan } from './runtime/options/node-profiles.js';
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
} from './spi/bus.js';
export type { Admission, Authenticate, ConnectAttempt } from './spi/device.js';
export type {
  DeviceCommandFailure,
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceInfo,
  DeviceLogEntry,
  DeviceName,
  DevicePage,
  DevicePoint,
  DeviceQuery,
  Devices,
  DeviceState,
  DeviceStatus,
  DeviceValues,
} from './spi/devices.js';
export type {
  ClusterWatch,
  Gossip,
  GossipMessage,
  Member,
  MemberEvent,
  MembershipHealth,
  MemberStatus,
  PartitionState,
} from './spi/membership.js';
export type {
  AppendOptions,
  AppendReceipt,
  ConsumerInfo,
  ConsumerOptions,
  Delivery,
  EventStream,
  HandleOptions,
  LaterOptions,
  ReadOptions,
  StreamConsumer,
  StreamDefinition,
  StreamEvent,
  StreamGap,
  StreamInfo,
  StreamReading,
  StreamRetention,
  StreamSource,
  Streams,
  UpstreamInfo,
} from './spi/streams.js';
export type {
  DirectoryEntry,
  DirectoryEvent,
  DirectoryFacts,
  DirectoryHandle,
  Leader,
  LockOptions,
  ProcessFacts,
  Registry,
  RegistryEvent,
  RegistryLock,
  RegistryPutOptions,
  RegistryReadOptions,
  RegistrySession,
  RegistryState,
  RegistryWatchOptions,
  RegistryWriteOptions,
} from './spi/registry.js';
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
} from './spi/registry-backend.js';
export type {
  DefinedJob,
  JobHandler,
  JobOptions,
  JobRun,
  Jobs,
  JobStart,
  JobStatus,
  JobWaitOptions,
} from './spi/jobs.js';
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
} from './spi/bridge.js';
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
} from './spi/bridges.js';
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
} from './spi/shared.js';
export type { RegistryOptions } from './runtime/options/registry-options.js';
export { TokenFence } from './registry/client/token-fence.js';
export type { InstanceEvent, InvokeOptions, RpcApi, ServiceDescription, ServiceInstance } from './spi/rpc.js';
export type { Unlisten } from './core/listeners.js';
export type { CancelToken } from './core/cancel.js';
export type { GuestCallOptions, GuestSendOptions, GuestSubscribeOptions } from './runtime/guest-node.js';
export type { ExplainedGroup, ExplainedNode, ExplainedSubscription } from './bus/explain.js';
export type { BreakerOptions } from './protocol/rpc/breaker.js';
export type { RetryOptions } from './protocol/rpc/retry-policy.js';
export type { MethodKind } from './spi/rpc.js';
export type { NodeId } from './core/ids.js';
export type { RuleRunnerOptions } from './rule/runner-options.js';

// Names of earlier releases.
export {
  type BusDoor,
  connectStock,
  type RpcDoor,
  type StockAuthenticator,
  type StockClient,
  type StockOptions,
  type StockServer,
} from './runtime/deprecated-names.js';

// For extenders.
export type { Address } from './core/address.js';
export type { CancelTimer, Clock, MonotonicMs, WallMs } from './core/clock.js';
export type { Random } from './core/random.js';
export type { NodeParts } from './runtime/node-parts.js';
export { ProcessMetrics } from './runtime/nodejs/process-metrics.js';
export type { Codec } from './spi/codec.js';
export type { Connection, Connections, ConnectionServer } from './spi/connections.js';
export type { Datagrams, DatagramSocket } from './spi/datagrams.js';
export type {
  Decoded,
  DecodedItem,
  DeviceLogin,
  DeviceOrigin,
  DeviceSignal,
  HostState,
  EncodedCommand,
  DeviceClient,
  DeviceCommand,
  DeviceMessage,
  DeviceProtocol,
  DeviceRef,
  NetworkComponent,
} from './spi/device.js';
export type {
  SessionFeatures,
  SessionGrant,
  SessionOwner,
  SessionRefusal,
  SessionRequest,
  SessionWill,
} from './spi/session-owner.js';
export type { Link, Links } from './spi/links.js';
export type { Membership } from './spi/membership.js';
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
} from './spi/log.js';
export { RecordCursor } from './protocol/log/record-cursor.js';
export { RecordWriter } from './protocol/log/record-writer.js';
export type { StateChange, StateStore, StateTable } from './spi/state-store.js';
export type { NodeStorage } from './spi/storage.js';
export type { Counter, Gauge, Histogram, Metrics } from './spi/metrics.js';
export type {
  RuleContext,
  RuleCounters,
  RuleField,
  RuleFieldMap,
  RuleFunctions,
  RuleMessage,
  RuleNode,
  RuleStep,
  RuleSteps,
  RuleValue,
} from './spi/rule.js';
export { defineObject } from './object/define-object.js';
export type {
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
  ObjectType,
  ObjectView,
} from './spi/objects.js';
export { defineRuleStep } from './rule/define-rule-step.js';
export type { RuleExtensions } from './rule/rule-compiler.js';
export type { Cipher, Secrets } from './spi/secrets.js';
export type { ConnectionHandlers, DialOptions, PeerCertificate } from './spi/connections.js';
export type { CloseReason, DeviceClientHandlers, DeviceFault, MessageOutcome, TransportMessage } from './spi/device.js';
export type { TelemetryOptions } from './runtime/telemetry/telemetry-options.js';
export type { MetricLabels } from './spi/metrics.js';
export type { DatagramHandler } from './spi/datagrams.js';
export type {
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
} from './spi/resources.js';
export type {
  ResourceDocument,
  ResourceFile,
  ResourceKind,
  ResourceStage,
  RunningResource,
} from './spi/resource-kind.js';
export type { Startup, StartupPart } from './spi/startup.js';
export type { ClusterConfig, ConfigSchema } from './runtime/resources/lazy-resources.js';
export type { ResourceOptions } from './runtime/resources/resource-options.js';
