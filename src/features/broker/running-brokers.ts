import { perNode } from '../../host/host-of.ts';
import type { Broker } from './broker.ts';

/**
 * The MQTT brokers that are running on a node. `tenant-part.ts` searches them for the sessions and stored messages of a
 * tenant.
 */
export const runningBrokersOf = perNode('running brokers', () => new Set<Broker>());
