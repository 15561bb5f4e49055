/**
 * Finds the single points of failure ("weak points") that `scalebus status` and `scalebus doctor` list: data that one
 * failure can lose because of how the cluster is set up.
 *
 * Data is either in a stream or in a placement role, which is one kind of keyed state, such as devices or the objects
 * of a type. Strict data never has two owners or
 * leaders, and becomes unavailable without a majority.
 */
import { listNames, type WeakPoint } from '../../host/node-health.ts';
import type { ReplicationOption } from '../../host/replication-factor.ts';
import { findOnlyZone } from '../../base/zone-spread.ts';
import type { StreamDefinition } from '../../state/streams/api.ts';
import { awaitsStrict } from '../../state/streams/api/first-replica.ts';
import { hubCacheStreamPrefix } from '../files/api/hub-cache-streams.ts';
import type { RoleInfo } from '../../state/placement/api.ts';

/** A member with a data directory. */
export interface DataNode {
  readonly name: string;
  /** The host in the member's address. */
  readonly machine: string;
  readonly zone?: string | undefined;
  /** The member's number of replicas. Only a node of 0.4.0 can have none. */
  readonly copies: ReplicationOption | undefined;
}

interface StreamLayout {
  readonly name: string;
  readonly definition: StreamDefinition;
  /** Number of nodes that have every confirmed record, including the leader. */
  readonly replicas: number;
  /** The zone of the replicas, if they are all in the same one. */
  readonly zone?: string | undefined;
}

/**
 * A placement role. `kept` has its replication settings, in which `isLossless` means that conflicting changes are
 * merged. `incomplete` counts its groups of keys that have no in-sync follower.
 */
type RoleLayout = Pick<RoleInfo, 'role' | 'kept' | 'incomplete' | 'zone'>;

/**
 * How the data of one node is stored and replicated. The checks for single points of failure and for missing replicas
 * read this snapshot.
 */
export interface StorageLayout {
  readonly self: string;
  readonly copies: ReplicationOption | undefined;
  /** The members with a data directory, including this node if it has one. */
  readonly dataNodes: readonly DataNode[];
  /** This node has no data directory, and other members have one. */
  readonly reliesOnOthers?: boolean;
  /** All voters, if this node is one. */
  readonly voters: readonly string[];
  /** The zone of each voter. */
  readonly voterZones?: readonly (string | undefined)[];
  /** The streams that this node leads. */
  readonly streams: readonly StreamLayout[];
  /** The streams whose last leader (`home`) is not a member. */
  readonly leaderless: readonly { readonly name: string; readonly home: string }[];
  readonly roles: readonly RoleLayout[];
}

/**
 * The remedy for the stream in which a bridge queues its messages. It names the value 3, because an existing queue
 * keeps its single replica if `copies: 1` is merely removed from the bridge.
 */
const queueRemedy = 'in its bridge, give `queue: { copies: 3 }`';

/**
 * Finds the single points of failure. Nodes that see the same problem use the same words, so that duplicates can be
 * merged.
 */
export function findWeakPoints(layout: StorageLayout): readonly WeakPoint[] {
  return [
    ...checkMachines(layout),
    ...checkZones(layout),
    ...checkRegistry(layout),
    ...layout.streams.flatMap((stream) => checkStream(stream, layout.copies)),
    ...layout.roles.flatMap((role) => checkRole(role)),
  ];
}

function checkMachines({ dataNodes, roles, copies, reliesOnOthers }: StorageLayout): readonly WeakPoint[] {
  // Those members report it themselves, and a node that has never used streams does not know them as `dataNodes`.
  if (reliesOnOthers === true) return [];
  if (roles.length === 0 && copies === undefined) return [];
  const subject = 'all stored data';
  const names = listNames(dataNodes.map(({ name }) => name));
  if (dataNodes.length === 0) {
    const message = 'no node has a data folder, so it is lost when all nodes stop, as in a power failure';
    return [{ subject, message, remedy: 'give three nodes the options `data` and `registry`' }];
  }
  const remedy = 'run three nodes with data folders on three machines';
  if (dataNodes.length === 1) return [{ subject, message: `only ${names} has a data folder and runs`, remedy }];
  if (new Set(dataNodes.map(({ machine }) => machine)).size > 1) return [];
  return [{ subject, message: `the nodes with a data folder (${names}) run on one machine`, remedy }];
}

/**
 * Finds data whose replicas are all in one zone. It skips data with one replica and a cluster on one machine, which
 * other checks report.
 */
function checkZones({ dataNodes, streams, roles, voterZones = [] }: StorageLayout): readonly WeakPoint[] {
  if (new Set(dataNodes.map(({ machine }) => machine)).size < 2) return [];
  const remedy = 'run nodes that can keep it in three zones, each with the tag `zone`';
  const toWeakPoints = (subject: string, zone: string | undefined): readonly WeakPoint[] =>
    zone === undefined ? [] : [{ subject, message: `all its replicas are in the zone ${zone}`, remedy }];
  const onlyZone = findOnlyZone(dataNodes.map(({ zone }) => zone));
  if (onlyZone !== undefined) return toWeakPoints('all stored data', onlyZone);
  return [
    ...checkVoterZones(voterZones),
    ...streams.flatMap(({ name, replicas, zone }) => (replicas > 1 ? toWeakPoints(`stream ${name}`, zone) : [])),
    ...roles.flatMap(({ role, kept, zone }) => (kept.copies > 1 ? toWeakPoints(describeRole(role), zone) : [])),
  ];
}

function checkVoterZones(zones: readonly (string | undefined)[]): readonly WeakPoint[] {
  const count = (zone: string | undefined): number => zones.filter((one) => one === zone).length;
  const zone = zones.find((one) => one !== undefined && 2 * count(one) >= zones.length);
  if (zone === undefined || zones.length === 1) return [];
  const message = `${count(zone)} of its ${zones.length} voters are in the zone ${zone}, so all strict data stops with that zone`;
  return [
    { subject: 'registry', message, remedy: 'spread the voters over three zones with `scalebus registry voters`' },
  ];
}

function checkRegistry({ voters, self }: StorageLayout): readonly WeakPoint[] {
  if (voters.length !== 1) return [];
  const message = `its only voter is ${self}, so resources and jobs are lost with that disk`;
  return [
    {
      subject: 'registry',
      message,
      remedy: 'add two voters with `scalebus registry voters add`, and name all three in the option `registry`',
    },
  ];
}

function checkStream(
  { name, definition, replicas }: StreamLayout,
  nodeCopies: ReplicationOption | undefined,
): readonly WeakPoint[] {
  // Such a stream only caches files from another cluster, so losing it costs just another transfer.
  if (name.startsWith(hubCacheStreamPrefix)) return [];
  const subject = `stream ${name}`;
  if (definition.strict !== true && (definition.copies ?? 1) === 1) {
    const message = 'it has one replica, so its records are lost with the disk of its leader';
    // The queue of a bridge, but not its stream of dead letters.
    const isQueue = name.startsWith('bridge.') && !name.endsWith('.dead');
    const remedy = isQueue ? queueRemedy : 'give it `copies: 3`';
    return [{ subject, message, remedy: nodeCopies === 1 ? 'run three nodes with data folders as voters' : remedy }];
  }
  // The stream has been given more replicas, but it becomes strict only once a second one is in sync.
  if (awaitsStrict(definition)) {
    const message =
      'its second replica is not in sync, so only the disk of its leader has its records, also the new ones';
    return [{ subject, message, remedy: 'stop no node until this line has gone; the replica catches up by itself' }];
  }
  if (nodeCopies === 1 || definition.strict === true || replicas > 1) return [];
  const message =
    'it has no second in-sync replica and is not strict, so a receipt or an acknowledgement can mean one disk';
  const remedy =
    'start the other nodes, and stop none until this line has gone; or make it strict, so that writers wait';
  return [{ subject, message, remedy }];
}

function checkRole({ role, kept: { copies, strict, isLossless } }: RoleLayout): readonly WeakPoint[] {
  const subject = describeRole(role);
  if (copies === 1) {
    return [
      { subject, message: 'only one node has each key, so it is lost with that node', remedy: 'give it `copies: 3`' },
    ];
  }
  if (strict || isLossless) return [];
  const message = 'if both halves of a partition change the same key, the change of one is dropped';
  const remedy =
    role === 'mqtt'
      ? 'run three voters with data folders'
      : 'run three voters with data folders, and do not define it with `strict: false`';
  return [{ subject, message, remedy }];
}

const roleWords: ReadonlyMap<string, string> = new Map([
  ['mqtt', 'MQTT sessions and retained messages'],
  ['devices', 'devices'],
  ['wanted-state', 'wanted values of products and labels'],
  ['$shared', 'shared data'],
  ['$later', 'events of publishAt'],
]);

/** A user-facing description of the keys of a placement role. */
export function describeRole(role: string): string {
  return (
    roleWords.get(role) ??
    role.replace(/^object:/, 'objects of the type ').replace(/^rule[\w-]*\//, 'state of the rule ')
  );
}
