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
    /** An event fails if the expressions of a rule need more steps without a pause, or 100 times as many with pauses. A limit of 2,000,000 is meant to keep each turn below 100 ms. @defaultValue no limit, and a warning above 2,000,000 */
    expressionStepsMax: count({ least: 100_000, variable: 'SCALEBUS_EXPRESSION_STEPS_MAX' }),
    /** The protocol of gateways whose document names none. @defaultValue JSON */
    protocol: code<DeviceProtocol>('an object', isObject),
  },
  { usual: {} },
);

/** What documents may use on this node. */
export interface ResourceOptions extends Given<typeof resourceFields> {}
