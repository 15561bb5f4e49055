import { addressToText } from '../../base/address.ts';

/** Defaults for one kind of network. Every option of the same name replaces one of them. */
export interface Profile {
  /** The network that these defaults are for. */
  readonly kind: 'local' | 'lan' | 'wan';
  /** The address to listen on when `host` is missing. */
  readonly host: string;
  /** The ports to try, in order, when `port` is missing. */
  readonly ports: readonly number[];
  /** The nodes to join when `seeds` is missing. */
  readonly seeds: readonly string[];
  /** The expected number of nodes. It sets how fast failures are detected and is not a limit. */
  readonly nodes: number;
}

/** The first port that a node tries. Gossip (UDP) and links (TCP) share it. IANA has not assigned it. */
export const defaultPort = 7700;
/** The number of ports that `local()` tries to listen on, and searches for other nodes. */
export const localPortsMax = 16;

/**
 * For several nodes on one machine, without configuration: each listens on the first free port from 7700 to 7715 of
 * 127.0.0.1 and looks for the others there. This is the default of `createNode`.
 */
export function local(): Profile {
  const ports = Array.from({ length: localPortsMax }, (_, index) => defaultPort + index);
  const seeds = ports.map((port) => addressToText({ host: '127.0.0.1', port }));
  return { kind: 'local', host: '127.0.0.1', ports, seeds, nodes: localPortsMax };
}

/**
 * For machines in one network. The node listens on every address, so it needs a `key`, mutual TLS or `insecure: true`,
 * and `seeds`.
 */
export function lan(nodes = 16): Profile {
  return { kind: 'lan', host: '0.0.0.0', ports: [defaultPort], seeds: [], nodes };
}

/** For machines far apart: like `lan`, but it allows for slow and uneven connections before it suspects a node. */
export function wan(nodes = 16): Profile {
  return { kind: 'wan', host: '0.0.0.0', ports: [defaultPort], seeds: [], nodes };
}
