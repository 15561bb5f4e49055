import type { DeviceProtocol } from '../features/devices/api/device.ts';
import type { RuleFunctions, RuleSteps } from '../features/rules/api.ts';
import type { ClusterNode } from './cluster-node.ts';

/** The exports of a module for `scalebus node --load`: each field by its name, or all of them as the default export. */
export interface NodeExtension {
  /** Steps for rule files, by the name of their field. */
  readonly steps?: RuleSteps;
  /** Functions for the expressions in rule files. */
  readonly functions?: RuleFunctions;
  /** The protocol of the devices that connect to `--mqtt`. @defaultValue JSON */
  readonly protocol?: DeviceProtocol;
  /** Runs after the node has started, before its rules. It registers services, subscribes and creates gateways. */
  readonly start?: (node: ClusterNode) => void | Promise<void>;
}
