import type { Given, Resolved } from '../../config/field.ts';
import {
  address,
  boolean,
  choice,
  converted,
  duration,
  either,
  fields,
  list,
  text,
  withMethods,
} from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { addressToText, findAddress } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';
import { checkInteger, optionError } from '../../base/option-checks.ts';
import type { RegistryProvider } from './api/registry-backend.ts';
import { findStore } from './find-store.ts';
import { storeFields, withoutOtherStores } from './store-options.ts';

const voter = address({ expected: 'each voter as host:port' });

/** The addresses of the voters, normalized and sorted. */
const voterList = converted(list(voter), sortVoters);

/** The addresses of the voters in a config file or a flag, where they may also be one comma-separated string. */
export const configVoters = converted(list(voter, { single: 'commas' }), sortVoters);

function sortVoters(voters: readonly string[]): readonly string[] {
  const addresses = voters.flatMap((one) => findAddress(one) ?? []).map(addressToText);
  if ([0, 1, 3, 5].includes(voters.length) && new Set(addresses).size === voters.length) return addresses.toSorted();
  throw new Error(`give 1, 3 or 5 different addresses, not '${voters.join(',')}'`);
}

const provider = withMethods<RegistryProvider>('a back end with connect', ['connect']);

/** The fields of the option `registry`. */
export const registryFields = fields(
  {
    /**
     * The addresses of the 1, 3 or 5 initial voters, as `host:port`. A node with one of these addresses is a voter and
     * needs `data`. `self` makes this node the only voter.
     * @defaultValue the voters that other members announce
     */
    voters: either([choice(['self']), voterList], {
      defaultValue: [],
      expected: "an array of strings, such as ['10.0.0.1:7700'], or self",
    }),
    /** Another store instead of the voters. @defaultValue the embedded registry */
    backend: provider,
    /**
     * The session timeout, after which an unresponsive node loses its locks and ephemeral keys. Use 5s to 30s; with
     * less, locks can be lost during an election.
     */
    sessionMs: duration({ defaultValue: '10s', min: 500, max: '10m' }),
    /** The interval between renewals of the session, at most a third of `session`. @defaultValue a fifth of `session` */
    heartbeatMs: duration({ min: 10 }),
    /** The deadline of one call. */
    timeoutMs: duration({ defaultValue: '5s', min: 100, max: '10m' }),
    /** What the node does when its session is lost: it stops, or it waits for the registry. */
    onLost: choice(['stop', 'wait'], { defaultValue: 'wait' }),
    /** What `start()` does if the registry does not respond: it resolves, it waits, or it rejects after `timeout`. */
    onUnreachable: choice(['continue', 'wait', 'fail'], { defaultValue: 'continue' }),
    /**
     * Registers this node in the service directory as an instance of this service, with the node's tags as its metadata
     * (`facts`).
     * @defaultValue not registered
     */
    register: text({ expected: "the name of a service, such as 'worker'" }),
    /** Lets the only voter start with the readable part of corrupt data. Confirmed writes may be lost. */
    acceptDamage: boolean({ defaultValue: false }),
    ...storeFields.shape,
  },
  { prepare: withoutOtherStores },
);

/** Where the registry is, and how this node uses it. */
export interface RegistryOptions extends Given<typeof registryFields> {}

/** The option `registry` of a node. */
export const registryField = either([boolean(), provider, registryFields], {
  expected: 'true, { voters } or a back end',
});

/** The options after all checks, with all defaults. */
export interface ResolvedRegistryOptions extends Resolved<typeof registryFields> {
  readonly heartbeatMs: number;
  /** True if the program gave the option, so that the node connects when it starts. */
  readonly isGiven: boolean;
}

/** Validates the option `registry`, and fills in the defaults. Throws `invalid-options`. */
export function resolveRegistry(option: boolean | RegistryOptions | RegistryProvider = false): ResolvedRegistryOptions {
  const options = read(registryFields, toOptions(option), { ownerName: 'registry', path: ['registry'] });
  const { sessionMs, heartbeatMs = Math.floor(sessionMs / 5), backend = findStore(options), voters } = options;
  checkInteger('option registry.heartbeatMs', heartbeatMs, 10, Math.floor(sessionMs / 3));
  if (backend !== undefined && voters.length > 0) {
    throw optionError('option registry.voters', 'with a backend, give no voters', voters);
  }
  return { ...options, ...(backend === undefined ? {} : { backend }), heartbeatMs, isGiven: option !== false };
}

/** The number of voters that the options name. */
export function countVoters({ voters }: ResolvedRegistryOptions): number {
  return voters === 'self' ? 1 : voters.length;
}

function toOptions(option: boolean | RegistryOptions | RegistryProvider): unknown {
  if (typeof option === 'boolean') return option ? { voters: 'self' } : {};
  return readField(option, 'connect') === undefined ? option : { backend: option };
}
