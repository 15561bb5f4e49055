import type { BusApi } from '../spi/bus.js';
import type { RpcApi } from '../spi/rpc.js';
import type { Startup } from '../spi/startup.js';

/** What the console uses of its node: what every guest can do, and the state of the process. */
export interface ConsoleNode {
  readonly name: string;
  readonly bus: BusApi;
  readonly rpc: RpcApi;
  /** `running` when the node takes work. */
  readonly state: string;
  readonly startup: Pick<Startup, 'parts'>;
  /** The metrics of this node for Prometheus. */
  metricsText(): string;
}
