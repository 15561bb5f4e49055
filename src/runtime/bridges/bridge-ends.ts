import type { BridgeEnd } from '../../spi/bridge.js';

/** How an end is found and loaded. */
export interface EndEntry {
  /** Schemes of addresses that select this end, without TLS and with it. */
  readonly schemes: readonly string[];
  readonly tlsSchemes: readonly string[];
  /** Uses `import()`, so that a program pays only for the ends that it uses. */
  load(): Promise<BridgeEnd>;
}

/** The built-in ends, by the field `type`. Without that field, the first end that has the scheme is used. */
export const bridgeEnds: Readonly<Record<string, EndEntry>> = {};
