import type { RequestNode } from '../host/operations/operation-request.ts';
import type { Startup } from '../host/startup.ts';

/**
 * The part of a node that the console, its web server, uses: the bus, calls and members, plus the state of the process.
 */
export interface ConsoleNode extends RequestNode {
  /** State of the node. It is `running` when the node takes work. */
  readonly state: string;
  readonly startup: Pick<Startup, 'parts'>;
}
