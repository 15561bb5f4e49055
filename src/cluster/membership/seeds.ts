/**
 * Parses and resolves the `seeds` option. A seed is an address of another node, to which this node sends its request to
 * join the cluster. `SeedLoop` resolves them again for each attempt.
 */
import { type Address, addressToText, findAddress } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import type { HostResolver } from '../../io/transport/host-resolver.ts';

/**
 * Where seeds come from. A string lists seeds, separated by commas or white space:
 *
 * - `host:port`, `[ipv6]:port`, or a host without a port for the default port
 * - `dns:name` or `dns:name:port`: all addresses of a name
 * - `srv:_service._proto.name`: all targets of an SRV record
 * - `env:NAME`: the list in an environment variable
 * - `file:path`: the list in a file
 *
 * All of them are looked up for each attempt. A function is called for each attempt too; use one for a list that is
 * stored elsewhere.
 */
export type SeedSource = string | readonly string[] | (() => Promise<string | readonly string[]>);

/** The seeds, and how to resolve them. */
export interface SeedOptions {
  readonly source: SeedSource;
  /** The port for seeds that have none. */
  readonly defaultPort: number;
  /** Resolves names. If undefined, host names go to the socket unchanged. */
  readonly resolver: HostResolver | undefined;
}

/** Receives the results of a lookup. */
export interface SeedListener {
  /** Addresses that were not reported before. */
  found(addresses: readonly string[]): void;
  /** A seed could not be looked up. */
  failed(error: unknown): void;
}

/** Resolves seeds to addresses. A slow or failed lookup of one seed does not delay the others. */
export class SeedFinder {
  readonly #options: SeedOptions;
  /** Lookups in progress. One that hangs is not started again, because Node.js has only a few threads for them. */
  readonly #pendingLookups = new Set<string>();

  constructor(options: SeedOptions) {
    this.#options = options;
  }

  /** Reports at most `seedsMax` addresses, each as soon as it is known. Resolves when all lookups have ended. */
  async find(listener: SeedListener): Promise<void> {
    const seen = new Set<string>();
    const lookUpOne = async (entry: string): Promise<void> => {
      const addresses = await this.#runLookup(entry, listener, () => lookUp(entry, this.#options, listener));
      const newAddresses = [...new Set(addresses)]
        .filter((address) => !seen.has(address))
        .slice(0, seedsMax - seen.size);
      for (const address of newAddresses) seen.add(address);
      if (newAddresses.length > 0) listener.found(newAddresses);
    };
    const lookUpList = async (entry: string): Promise<void> => {
      const entries = await this.#runLookup(entry, listener, () => readList(entry, this.#options.resolver));
      await Promise.all(entries.slice(0, seedsMax).map(lookUpOne));
    };
    const { source } = this.#options;
    const seedList =
      typeof source === 'function' ? await this.#runLookup('', listener, () => callSource(source)) : source;
    const entries = splitSeeds(seedList).slice(0, seedsMax);
    await Promise.all(entries.map((entry) => (listPattern.test(entry) ? lookUpList(entry) : lookUpOne(entry))));
  }

  /**
   * Runs a lookup. Returns an empty list if it fails, or if it is still running from an earlier attempt. `key` is the
   * entry being resolved, or `''` for the user's seeds function.
   */
  async #runLookup(
    key: string,
    listener: SeedListener,
    resolveEntry: () => Promise<readonly string[]>,
  ): Promise<readonly string[]> {
    if (this.#pendingLookups.has(key)) return [];
    this.#pendingLookups.add(key);
    try {
      return await resolveEntry();
    } catch (error) {
      listener.failed(error);
      return [];
    } finally {
      this.#pendingLookups.delete(key);
    }
  }
}

/** Throws `invalid-options` for a string that is not a valid seed. */
export function checkSeeds(source: SeedSource): void {
  if (typeof source === 'function') return;
  for (const entry of splitSeeds(source)) {
    if (/^(?:srv|env|file):./.test(entry)) continue;
    // Only the syntax is checked, so any default port will do.
    if (findAddress(withoutPrefix(entry), 1) === undefined) throw notASeed(entry);
  }
}

/**
 * Returns true if there is no seed other than `ownAddress`, this node's address. Always false for a function, which may
 * return others later.
 */
export function hasNoSeeds(source: SeedSource, ownAddress: string): boolean {
  return typeof source !== 'function' && splitSeeds(source).every((entry) => entry === ownAddress);
}

/** Maximum addresses contacted per attempt. Even a service with a thousand containers needs no more. */
const seedsMax = 64;
const servicePrefix = 'srv:';
const namePrefix = 'dns:';

/** A seed that names a list of others. */
const listPattern = /^(env|file):(.+)$/;

async function readList(entry: string, resolver: HostResolver | undefined): Promise<readonly string[]> {
  const [, kind, name = ''] = listPattern.exec(entry) ?? [];
  if (resolver === undefined || (kind !== 'env' && kind !== 'file')) return [];
  // A list may not name further lists.
  return splitSeeds(await resolver.readList(kind, name)).filter((seed) => !listPattern.test(seed));
}

/** Calls the user's seeds function and validates its result. */
async function callSource(source: () => Promise<unknown>): Promise<readonly string[]> {
  const result = await source();
  const entries: unknown[] = Array.isArray(result) ? result : [result];
  if (entries.every((entry) => typeof entry === 'string')) return entries;
  throw new ClusterError('invalid-options', 'the seeds function returned something other than strings');
}

function withoutPrefix(entry: string): string {
  return entry.startsWith(namePrefix) ? entry.slice(namePrefix.length) : entry;
}

function notASeed(entry: string): ClusterError {
  return new ClusterError('invalid-options', `seed ${JSON.stringify(entry.slice(0, 120))} is not host:port`);
}

function splitSeeds(source: string | readonly string[]): string[] {
  const entries = typeof source === 'string' ? [source] : source;
  // A path may contain spaces.
  const parts = entries.flatMap((entry) => (entry.startsWith('file:') ? [entry] : entry.split(/[\s,]+/)));
  return parts.filter((entry) => entry !== '');
}

async function lookUp(entry: string, options: SeedOptions, listener: SeedListener): Promise<readonly string[]> {
  const { resolver, defaultPort } = options;
  if (entry.startsWith(servicePrefix)) {
    if (resolver === undefined) return [];
    const targets = await resolver.resolveService(entry.slice(servicePrefix.length));
    // A target whose name does not resolve yet must not hide the others.
    const results = await Promise.allSettled(targets.map((target) => resolveAddress(target, resolver)));
    for (const result of results) if (result.status === 'rejected') listener.failed(result.reason);
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  }
  const address = findAddress(withoutPrefix(entry), defaultPort);
  if (address === undefined) throw notASeed(entry);
  return resolver === undefined ? [addressToText(address)] : resolveAddress(address, resolver);
}

async function resolveAddress(address: Address, resolver: HostResolver): Promise<readonly string[]> {
  const isNumeric = address.host.includes(':') || /^\d{1,3}(?:\.\d{1,3}){3}$/.test(address.host);
  if (isNumeric) return [addressToText(address)];
  const hosts = await resolver.resolveHost(address.host);
  return hosts.map((host) => addressToText({ host, port: address.port }));
}
