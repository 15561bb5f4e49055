import { findAddress } from '../../core/address.js';
import { isNodeName } from '../../core/ids.js';
import { checkInteger, checkOptionNames, optionError } from '../../core/option-checks.js';
import { checkNotHub } from '../../cluster/access/options.js';
import { resolveKey } from '../../cluster/access/node-key.js';

/** SHA-256, for a key that is a text. */
interface KeySources {
  readonly hash: (bytes: Uint8Array) => Uint8Array;
}

/** Makes this node an edge of another cluster. For a whole cluster, give the same options, with `name`, to each node with a data folder. */
export interface EdgeOptions {
  /** Addresses of nodes of the hub as `host:port`. The first that answers is used. */
  readonly hub: readonly string[];
  /** The name of this edge's account at the hub. @defaultValue the node's name */
  readonly name?: string;
  /** The key of the account: a text of at least 16 characters, or 32 bytes. */
  readonly key: string | Uint8Array;
  /** The most that recorded events may take of the way to the hub. From 1000. @defaultValue no limit */
  readonly bytesPerSecond?: number;
}

/** How a node reaches its hub. */
export interface ResolvedEdgeOptions {
  readonly hub: readonly string[];
  /** The name of the account. */
  readonly name: string;
  readonly key: Uint8Array;
  readonly bytesPerSecond: number | undefined;
}

const edgeNames: ReadonlySet<string> = new Set<keyof EdgeOptions>(['hub', 'name', 'key', 'bytesPerSecond']);

/** Checks the option `edge`. */
export function resolveEdge(
  edge: EdgeOptions | undefined,
  node: string,
  sources: KeySources,
): ResolvedEdgeOptions | undefined {
  if (edge === undefined) return undefined;
  checkOptionNames(edge, edgeNames, 'edge');
  const { hub, name = node, key, bytesPerSecond } = edge;
  if (!Array.isArray(hub) || hub.length === 0) throw optionError('edge.hub', "give a list such as ['hub:7700']", hub);
  for (const address of hub) {
    if (findAddress(address) === undefined) throw optionError('edge.hub', 'give host:port, or [ipv6]:port', address);
  }
  if (!isNodeName(name)) throw optionError('edge.name', 'give the name of an account', name);
  checkNotHub('edge.name', name);
  if (bytesPerSecond !== undefined) checkInteger('edge.bytesPerSecond', bytesPerSecond, 1000, Number.MAX_SAFE_INTEGER);
  return { hub, name, key: resolveKey(key, sources, 'edge.key'), bytesPerSecond };
}
