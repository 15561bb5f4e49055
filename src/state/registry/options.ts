import { addressToText, findAddress } from '../../core/address.js';
import { readField } from '../../core/errors.js';
import {
  checkFlag,
  checkFunction,
  checkInteger,
  checkObject,
  checkOptionNames,
  checkWord,
  optionError,
  withoutUndefined,
} from '../../core/option-checks.js';
import type { RegistryProvider } from './api/registry-backend.js';
import { checkTexts } from '../../config/option-kinds.js';
import { findStore, type StoreOptions, storeTypes } from './store-options.js';

/** Where the registry is, and how this node uses it. */
export interface RegistryOptions extends StoreOptions {
  /**
   * The addresses of the 1, 3 or 5 first voters, as `host:port`. A node with one of these addresses is a voter and needs `data`. `'self'` makes
   * this node the only voter. @defaultValue the voters that other members announce
   */
  readonly voters?: readonly string[] | 'self';
  /** Another store in place of the voters. @defaultValue the embedded registry */
  readonly backend?: RegistryProvider;
  /** The time after which the locks and ephemeral keys of a silent node go. 500 to 600000; 5000 to 30000 is sensible. @defaultValue 10000 */
  readonly sessionMs?: number;
  /** The time between two renewals of the session, at most a third of `sessionMs`. @defaultValue a fifth of `sessionMs` */
  readonly heartbeatMs?: number;
  /** The deadline of one call. 100 to 600000. @defaultValue 5000 */
  readonly timeoutMs?: number;
  /** What the node does when its session is lost: it stops, or it waits for the registry. @defaultValue 'wait' */
  readonly onLost?: 'stop' | 'wait';
  /** What `start()` does if the registry does not answer: it resolves, it waits, or it rejects after `timeoutMs`. @defaultValue 'continue' */
  readonly onUnreachable?: 'continue' | 'wait' | 'fail';
  /** Lists this node in the directory as an instance of this service, with its tags as facts. @defaultValue it is not listed */
  readonly register?: string;
  /** Lets the only voter start with the readable part of damaged data. Confirmed writes may be gone. @defaultValue false */
  readonly acceptDamage?: boolean;
}

/** The options after all checks, with all defaults. */
export type ResolvedRegistryOptions = RegistryOptions &
  Required<Omit<RegistryOptions, 'backend' | 'register' | keyof StoreOptions>> & {
    /** The program gave the option, so the node connects when it starts. */
    readonly isGiven: boolean;
  };

const defaults = {
  voters: [],
  sessionMs: 10_000,
  timeoutMs: 5000,
  onLost: 'wait',
  onUnreachable: 'continue',
  acceptDamage: false,
} as const;
const names = new Set([...Object.keys(defaults), 'backend', 'heartbeatMs', 'register', 'type', ...storeTypes]);

/** Throws `invalid-options`. */
export function resolveRegistry(given: boolean | RegistryOptions | RegistryProvider = false): ResolvedRegistryOptions {
  const options = { ...defaults, ...withoutUndefined(toOptions(given)) };
  const { sessionMs, heartbeatMs = Math.floor(sessionMs / 5), backend, voters } = options;
  checkInteger('option registry.sessionMs', sessionMs, 500, 600_000);
  checkInteger('option registry.heartbeatMs', heartbeatMs, 10, Math.floor(sessionMs / 3));
  checkInteger('option registry.timeoutMs', options.timeoutMs, 100, 600_000);
  checkWord('option registry.onLost', options.onLost, new Set(['stop', 'wait']));
  checkWord('option registry.onUnreachable', options.onUnreachable, new Set(['continue', 'wait', 'fail']));
  checkFlag('option registry.acceptDamage', options.acceptDamage);
  const register: unknown = options.register;
  if (register !== undefined && (typeof register !== 'string' || register === '')) {
    throw optionError('option registry.register', "give the name of a service, such as 'worker'", register);
  }
  if (backend !== undefined) {
    checkFunction('option registry.backend.connect', readField(backend, 'connect'));
    if (voters.length > 0) throw optionError('option registry.voters', 'with a backend, give no voters', voters);
  }
  return {
    ...options,
    heartbeatMs,
    voters: voters === 'self' ? voters : checkVoters(voters),
    isGiven: given !== false,
  };
}

function toOptions(given: boolean | RegistryOptions | RegistryProvider): RegistryOptions {
  if (typeof given === 'boolean') return given ? { voters: 'self' } : {};
  checkObject('option registry', 'give true, { voters } or a back end', given);
  if ('connect' in given) return { backend: given };
  checkOptionNames(given, names, 'registry');
  const backend = given.backend ?? findStore(given);
  return backend === undefined ? given : { ...given, backend };
}

function checkVoters(voters: readonly string[]): readonly string[] {
  checkTexts('option registry.voters', '10.0.0.1:7700', voters);
  const addresses = voters.map((text) => {
    const address = findAddress(text);
    if (address === undefined) throw optionError('option registry.voters', 'give each voter as host:port', text);
    return addressToText(address);
  });
  if ([0, 1, 3, 5].includes(voters.length) && new Set(addresses).size === voters.length) return addresses.toSorted();
  throw optionError('option registry.voters', 'give 1, 3 or 5 different addresses', voters.join(','));
}
