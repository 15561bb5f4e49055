/** The typed layer of `node.devices`. It loads a contract, applies its schemas, and calls the untyped methods. */
import { ClusterError } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { StandardSchema } from '../../../cluster/bus/schema.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type {
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceFilter,
  DeviceWaitOptions,
  ProductDevices,
} from '../api.ts';
import type { WantOptions } from '../api/desired-state.ts';
import { devicesOf } from '../api/directory.ts';
import type { ProductDescription } from '../api/product-contract.ts';
import { refToName } from '../directory/device-name.ts';
import { parseValue, parseValues } from '../models/parse-value.ts';
import { checkContract, loadContract } from './load-products.ts';

type Values = Readonly<Record<string, unknown>>;

/** Implements `devices.of`. */
export function createProductDevices<Contract extends ProductDescription>(
  node: HostNode,
  contract: Contract,
): ProductDevices<Contract>;
export function createProductDevices(node: HostNode, contract: ProductDescription): object {
  checkContract(contract);
  const { name: product, schemas } = contract;
  const devices = devicesOf(node);
  const toName = async (id: string): Promise<string> => {
    await loadContract(node, contract);
    return refToName({ product, id });
  };
  return {
    command: async (id: string, name: string, input?: unknown, options?: DeviceCommandOptions) =>
      toTypedResult(
        name,
        await devices.command(await toName(id), name, input, options),
        schemas.commands.get(name)?.output,
      ),
    result: async (id: string, name: string, commandId: string, options?: DeviceWaitOptions) =>
      toTypedResult(
        name,
        await devices.result(await toName(id), commandId, options),
        schemas.commands.get(name)?.output,
      ),
    async *commandAll(filter: DeviceFilter, name: string, input?: unknown, options?: DeviceCommandOptions) {
      await loadContract(node, contract);
      for await (const outcome of devices.commandAll({ ...filter, product }, name, input, options)) {
        yield { device: outcome.device, ...toTypedOutcome(outcome, schemas.commands.get(name)?.output) };
      }
    },
    read: async (id: string) => {
      const { properties, timesMs } = await devices.read(await toName(id));
      const { values } = parseValues(properties, schemas.properties);
      return {
        properties: values,
        timesMs: Object.fromEntries(Object.keys(values).map((name) => [name, timesMs[name]])),
      };
    },
    get: async (id: string) => {
      const { settings, wanted, ...info } = await devices.get(await toName(id));
      return withoutUndefined({
        ...info,
        settings: settings && parseValues(settings, schemas.settings).values,
        wanted: wanted && { ...wanted, values: parseValues(wanted.values, schemas.properties).values },
      });
    },
    put: async (id: string, entry?: DeviceEntry) => devices.put(await toName(id), entry),
    want: async (id: string, values: Values, options?: WantOptions) => devices.want(await toName(id), values, options),
  };
}

function toTypedResult(
  name: string,
  result: DeviceCommandResult,
  schema: StandardSchema | undefined,
): DeviceCommandResult {
  if (result.status !== 'replied' || schema === undefined) return result;
  const { value, why } = parseValue(`the result of ${name}`, result.output, schema, true);
  if (why === undefined) return { ...result, output: value };
  throw new ClusterError('invalid-value', why, { details: { reason: 'unknown-answer', output: result.output } });
}

/** A reply that does not fit its schema is the outcome of one device, and must not end the others. */
function toTypedOutcome(outcome: DeviceCommandOutcome, schema: StandardSchema | undefined): DeviceCommandOutcome {
  if (outcome.status !== 'replied' || schema === undefined) return outcome;
  const { value, why } = parseValue('output', outcome.output, schema, true);
  if (why === undefined) return { status: 'replied', output: value };
  return { status: 'failed', reason: 'unknown-answer', message: why, output: outcome.output };
}
