import type { AskedNode } from '../host/operations/operation-request.js';
import type { Startup } from '../host/startup.js';

/** What the console uses of its node: what every guest can do, and the state of the process. */
export interface ConsoleNode extends AskedNode {
  /** `running` when the node takes work. */
  readonly state: string;
  readonly startup: Pick<Startup, 'parts'>;
}
