import type { Given } from '../../config/field.js';
import { code, count, fields, secret } from '../../config/kinds.js';
import type { DeviceProtocol } from '../../features/devices/api/device.js';
import type { RuleFunctions, RuleSteps } from '../../features/rules/api.js';

const isObject = (value: unknown): boolean => typeof value === 'object';

/** The option `resources` of a node. */
export const resourceFields = fields(
  {
    /** The node runs the JavaScript of a document only if its sender had this key. @defaultValue no code runs */
    codeKey: secret({ least: 16, variable: 'SCALEBUS_CODE_KEY' }),
    /** Steps for rules. @defaultValue only the built-in steps */
    steps: code<RuleSteps>('an object', isObject),
    /** Functions for the expressions of rules. @defaultValue only the built-in functions */
    functions: code<RuleFunctions>('an object', isObject),
    /** The most work of the expressions of a rule that cannot pause, in steps. A larger number lets one event hold up the node for longer. @defaultValue 2,000,000 */
    expressionStepsMax: count({ least: 100_000 }),
    /** The protocol of gateways whose document names none. @defaultValue JSON */
    protocol: code<DeviceProtocol>('an object', isObject),
  },
  { usual: {} },
);

/** What documents may use on this node. */
export interface ResourceOptions extends Given<typeof resourceFields> {}
