import { ClusterError } from '../core/errors.js';
import type { RegistryOptions } from '../state/registry/options.js';
import type { TextTree } from './config-file.js';

/**
 * The option `registry` of a node. `voters` is the flag or the variable, and `tree` is the key of the config file. Each may be `true`, `false` or
 * addresses. The file may also have the fields of `RegistryOptions`, which `createNode` checks.
 */
export function toRegistryOptions(
  voters: string | undefined,
  tree: TextTree | undefined,
  acceptDamage: boolean,
): RegistryOptions | undefined {
  const given = voters ?? tree;
  if (given === undefined || findSwitch(given) === false) return acceptDamage ? { acceptDamage } : undefined;
  const fields = tree === undefined || !isFields(tree) ? [] : Object.entries(tree);
  return {
    ...Object.fromEntries(fields.map(([name, value]) => [name, readField(name, value)])),
    ...(isFields(given) ? {} : { voters: readVoters(given) }),
    ...(acceptDamage ? { acceptDamage } : {}),
  };
}

function findSwitch(tree: TextTree): boolean | undefined {
  return typeof tree === 'string' && /^(?:true|false)$/i.test(tree) ? tree.toLowerCase() === 'true' : undefined;
}

function isFields(tree: TextTree): tree is Readonly<Record<string, TextTree>> {
  return typeof tree === 'object' && !Array.isArray(tree);
}

function readField(name: string, value: TextTree): unknown {
  if (name === 'voters') return readVoters(value);
  if (name === 'acceptDamage') return findSwitch(value) ?? value;
  if (isFields(value)) {
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, readField(key, item)]));
  }
  return /(?:Ms|Max)$/.test(name) && typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value;
}

function readVoters(tree: TextTree): readonly string[] | 'self' {
  if (findSwitch(tree) === true || tree === 'self') return 'self';
  if (typeof tree === 'string') return tree.split(',').map((address) => address.trim());
  if (!isFields(tree) && tree.every((item) => typeof item === 'string')) return tree;
  throw new ClusterError('invalid-options', 'the voters of the registry need a list such as [a:7700, b:7700, c:7700]');
}
