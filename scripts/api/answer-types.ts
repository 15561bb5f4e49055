import type { MethodOutput } from '../../src/cluster/rpc/rpc-manager.js';
import type { AuditEntry } from '../../src/host/audit-log.js';
import type { ClusterSampleData, SampledNode } from '../../src/console/cluster-sample.js';
import type { MissingNode, NodeAnswers } from '../../src/console/console-node.js';
import type { Receivers } from '../../src/console/explain-receivers.js';
import type { Rows } from '../../src/console/routes/route-parts.js';
import type { BridgesMethods } from '../../src/features/bridges/bridges-contract.js';
import type { BrokerMethods, ShownRetained } from '../../src/features/broker/broker-service.js';
import type { DenyMethods } from '../../src/features/broker/deny-contract.js';
import type { DevicesMethods } from '../../src/features/devices/devices-contract.js';
import type { GuestMethods } from '../../src/node/guests/guest-contract.js';
import type { ObjectsMethods } from '../../src/features/objects/objects-contract.js';
import type { OperationsMethods } from '../../src/features/operations/operations-contract.js';
import type { ResourceMethods } from '../../src/state/resources/resource-contract.js';
import type { AlarmsMethods } from '../../src/features/rules/cluster/alarms-contract.js';
import type { RuleMethods } from '../../src/features/rules/cluster/rule-contract.js';
import type { StreamAccessMethods } from '../../src/state/streams/stream-access.js';
import type { BusEvent } from '../../src/cluster/bus/api.js';
import type { NodeSummary } from '../../src/node/summary/api.js';
import type { ProductModel } from '../../src/features/devices/api/product.js';
import type { RegistryEntry } from '../../src/state/registry/api/registry-backend.js';
import type { Registry, RegistryEvent } from '../../src/state/registry/api.js';

type Out<Methods, Name extends keyof Methods> = MethodOutput<Methods[Name]>;

/** A node sends more than the console reads. */
type Stats = Omit<Out<GuestMethods, 'stats'>, 'topics'> & Pick<NodeSummary, 'topics' | 'totals'>;
type OverviewNode = Omit<SampledNode, 'stats'> & { stats?: Stats };

/** What each address below `/api/` answers. For server-sent events it is the data of the main event. `npm run openapi` makes schemas of them. */
export interface AnswerTypes {
  overview: Omit<ClusterSampleData, 'nodes'> & { nodes: OverviewNode[] };
  members: Out<GuestMethods, 'members'>;
  stats: Stats;
  explain: Out<GuestMethods, 'explain'>;
  publish: Out<GuestMethods, 'publish'>;
  request: Out<GuestMethods, 'request'>;
  services: Out<GuestMethods, 'instances'>;
  'request-all': Out<GuestMethods, 'requestMany'>;
  receivers: Receivers;
  live: Omit<BusEvent, 'captures'> & { atMs: number };
  'services/{service}/{method}': unknown;
  'asyncapi.json': Record<string, unknown>;
  audit: Rows<AuditEntry> & { missing: MissingNode[] };

  doctor: Out<OperationsMethods, 'examine'>;
  drain: Out<OperationsMethods, 'drain'>;
  bench: Out<OperationsMethods, 'sendLoad'>;

  devices: Out<DevicesMethods, 'list'>;
  'devices/count': Out<DevicesMethods, 'count'>;
  'devices/get': Out<DevicesMethods, 'get'>;
  'devices/read': Out<DevicesMethods, 'read'>;
  'devices/log': Out<DevicesMethods, 'log'>;
  'devices/live': Out<DevicesMethods, 'watch'>;
  'devices/command': Out<DevicesMethods, 'command'>;
  'devices/command-all': Out<DevicesMethods, 'commandAll'>;
  'devices/put': Out<DevicesMethods, 'put'>;
  'devices/kick': Out<DevicesMethods, 'kick'>;
  'devices/remove': Out<DevicesMethods, 'remove'>;
  'devices/history': { points: Out<DevicesMethods, 'history'>; hint?: string };
  profiles: Record<string, string>;
  'products/check': ProductModel[];

  alarms: Out<AlarmsMethods, 'list'>;
  'alarms/acknowledge': Out<AlarmsMethods, 'acknowledge'>;
  'alarms/clear': Out<AlarmsMethods, 'clear'>;
  rules: Out<RuleMethods, 'list'>;
  'rules/info': Out<RuleMethods, 'info'>;
  'rules/live': Out<RuleMethods, 'tap'>;
  'rules/check': Out<RuleMethods, 'check'>;
  'rules/try': Out<RuleMethods, 'try'>;
  'rules/pause': Out<RuleMethods, 'pause'>;
  'rules/diff': Out<ResourceMethods, 'diff'>;
  'rules/apply': Out<ResourceMethods, 'apply'>;

  bridges: Out<BridgesMethods, 'list'>;
  'bridges/info': Out<BridgesMethods, 'info'>;
  'bridges/pause': Out<BridgesMethods, 'pause'>;
  'bridges/resume': Out<BridgesMethods, 'resume'>;
  'bridges/replay': Out<BridgesMethods, 'replay'>;

  clients: Rows<Out<BrokerMethods, 'clients'>>;
  'clients/kick': Out<BrokerMethods, 'kick'>;
  'clients/end-session': Out<BrokerMethods, 'endSession'>;
  'clients/denied': Out<DenyMethods, 'list'>;
  'clients/deny': Out<DenyMethods, 'deny'>;
  'clients/allow': Out<DenyMethods, 'allow'>;
  retained: Rows<Omit<ShownRetained, 'payload'> & Partial<ShownRetained>>;
  'retained/remove': { removed: number };

  streams: Out<StreamAccessMethods, 'list'>;
  'streams/{stream}': Out<StreamAccessMethods, 'info'>;
  'streams/{stream}/define': Out<StreamAccessMethods, 'define'>;
  'streams/{stream}/append': Out<StreamAccessMethods, 'append'>;
  'streams/{stream}/remove': Out<StreamAccessMethods, 'remove'>;
  'streams/{stream}/reset': Out<StreamAccessMethods, 'reset'>;
  'streams/{stream}/events': Rows<Out<StreamAccessMethods, 'read'>>;

  objects: NodeAnswers<Out<ObjectsMethods, 'types'>>;
  'objects/{type}': Out<ObjectsMethods, 'info'>;
  'objects/{type}/{method}': Out<ObjectsMethods, 'call'>;

  registry: Rows<RegistryEntry> & { revision: number };
  'registry/live': Extract<RegistryEvent, { type: 'changes' }>;
  'registry/put': { revision: number };
  'registry/delete': Awaited<ReturnType<Registry['delete']>>;
  'registry/voters': Out<OperationsMethods, 'voters'>;
  'registry/voters/add': Out<OperationsMethods, 'addVoter'>;
  'registry/voters/remove': Out<OperationsMethods, 'removeVoter'>;

  resources: Rows<Out<ResourceMethods, 'get'>[number]>;
  'resources/history': Rows<Out<ResourceMethods, 'history'>[number]>;
  'resources/status': Out<ResourceMethods, 'status'>;
  'resources/diff': Out<ResourceMethods, 'diff'>;
  'resources/apply': Out<ResourceMethods, 'apply'>;
  'resources/rollback': Out<ResourceMethods, 'rollback'>;
  'resources/delete': Out<ResourceMethods, 'delete'>;
}
