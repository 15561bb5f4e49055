import { code, count, fields, secret } from '../../config/kinds.ts';
import type { DeviceProtocol } from '../../features/devices/api/device.ts';
import type { RuleFunctions, RuleSteps } from '../../features/rules/api.ts';

const isObject = (value: unknown): boolean => typeof value === 'object';

/** The option `resources` of a node. */
export const resourceFields = fields(
  {
    /**
     * The key that authorizes JavaScript in applied documents. The node runs only code that was signed with this key.
     * @defaultValue no code runs
     */
    codeKey: secret({ min: 16, variable: 'SCALEBUS_CODE_KEY' }),
    /** Steps for rules. @defaultValue only the built-in steps */
    steps: code<RuleSteps>('an object', isObject),
    /** Functions for the expressions of rules. @defaultValue only the built-in functions */
    functions: code<RuleFunctions>('an object', isObject),
    /**
     * Maximum number of evaluation steps that a rule's expressions may take without yielding to the event loop. An
     * evaluation that yields may take 100 times as many in total. An event that exceeds either limit fails with
     * `too-large`. The default is meant to keep each event loop turn below 100 ms.
     * @defaultValue 2000000
     */
    expressionStepsMax: count({ min: 100_000, variable: 'SCALEBUS_EXPRESSION_STEPS_MAX' }),
    /** The device protocol for gateways whose document does not specify one. @defaultValue JSON */
    protocol: code<DeviceProtocol>('an object', isObject),
  },
  { defaultValue: {} },
);
