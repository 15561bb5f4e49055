/**
 * Defines the `edge` option, which connects a node at a remote site (an edge) to a central cluster (its hub). Each
 * field also declares its command-line flag, its environment variable, its `key` in a configuration file and its help
 * text (`about`).
 */

import { hubAdvice, hubName } from '../../cluster/access/options.ts';
import { keyField, type KeySources, resolveKey } from '../../cluster/access/node-key.ts';
import type { Given, Resolved } from '../../config/field.ts';
import { address, converted, duration, fields, having, list, size, text } from '../../config/kinds.ts';
import { isNodeName } from '../../base/ids.ts';
import { optionError } from '../../base/option-checks.ts';

/** The default of `awayMax`, which a hub also assumes until an edge has sent its status. */
export const defaultAwayMaxMs = 60_000;

/** The option `edge` of a node. */
export const edgeFields = fields({
  /** Addresses of nodes of the hub as `host:port`. The first that responds is used. */
  hub: list(address(), {
    required: true,
    min: 1,
    expected: "a list such as ['hub:7700']",
    flag: '--hub <HOST:PORT>',
    variable: 'SCALEBUS_HUB',
    key: 'hub',
    about: 'nodes of the hub, separated by commas',
  }),
  /** The name of this edge's account at the hub. @defaultValue the name of the node */
  name: converted(
    text({
      flag: '--hub-account <NAME>',
      variable: 'SCALEBUS_HUB_ACCOUNT',
      key: 'hubAccount',
      about: 'account at the hub; the name of this node by default',
    }),
    (name) => {
      if (isNodeName(name)) return name;
      throw new Error(`give the name of an account, not '${name}'`);
    },
  ),
  /** The key of the account: a string of at least 16 characters, or 32 bytes. */
  key: having(keyField, {
    required: true,
    flag: '--hub-key <KEY>',
    variable: 'SCALEBUS_HUB_KEY',
    key: 'hubKey',
    about: 'key of the account at the hub; SCALEBUS_HUB_KEY is safer',
  }),
  /** Maximum bandwidth for sending recorded events to the hub, in bytes per second. @defaultValue no limit */
  bytesPerSecond: size({ min: 1000 }),
  /** How long this edge may be without a connection before its hub reports it as lost, such as `30d` on a ship. @defaultValue '1m' */
  awayMaxMs: duration({ min: '10s', max: '3650d' }),
});

/**
 * Makes this node an edge of another cluster. For a whole cluster, pass the same options, with `name`, to each node
 * with a data directory.
 */
export interface EdgeOptions extends Given<typeof edgeFields> {}

/** The `edge` option with its defaults applied. */
export interface ResolvedEdgeOptions extends Resolved<typeof edgeFields> {
  /** The name of the account. */
  readonly name: string;
  readonly key: Uint8Array;
}

/** Resolves the `edge` option of the node with the given name. */
export function resolveEdge(edge: Resolved<typeof edgeFields>, node: string, sources: KeySources): ResolvedEdgeOptions {
  const { name = node } = edge;
  // `hubName` is reserved: in the sources of a stream, it refers to the hub.
  if (name === hubName) throw optionError('edge.name', hubAdvice, name);
  return { ...edge, name, key: resolveKey(edge.key, sources) };
}
