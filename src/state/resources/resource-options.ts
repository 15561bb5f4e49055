import { checkObject, checkOptionNames } from '../../core/option-checks.js';
import type { DeviceProtocol } from '../../features/devices/api/device.js';
import type { RuleFunctions, RuleSteps } from '../../features/rules/api.js';
import { resolveKey } from '../../cluster/access/node-key.js';

/** What documents may use on this node. */
export interface ResourceOptions {
  /** The node runs the JavaScript of a document only if its sender had this key. At least 16 characters. @defaultValue no code runs */
  readonly codeKey?: string;
  /** Steps for rules. @defaultValue only the built-in steps */
  readonly steps?: RuleSteps;
  /** Functions for the expressions of rules. @defaultValue only the built-in functions */
  readonly functions?: RuleFunctions;
  /** The protocol of gateways whose document names none. @defaultValue JSON */
  readonly protocol?: DeviceProtocol;
}

const objectNames = ['steps', 'functions', 'protocol'] as const;

/** Throws `invalid-options`. */
export function checkResourceOptions(options: ResourceOptions = {}): ResourceOptions {
  checkOptionNames(options, new Set(['codeKey', ...objectNames]), 'resources');
  if (options.codeKey !== undefined) resolveKey(options.codeKey, { hash: (bytes) => bytes }, 'resources.codeKey');
  for (const name of objectNames) checkObject(`option resources.${name}`, 'give an object', options[name] ?? {});
  return options;
}
