/**
 * Declares the CLI commands and HTTP routes for importing and exporting devices.
 *
 * A `Wire` describes an RPC method of the device directory. `defineOperation` declares an HTTP route with the
 * permission that it needs, and optionally exposes such a method to outside clients. `defineCommand` declares a CLI
 * command, which calls the methods itself.
 */

import { call, type MethodDefinition } from '../../../cluster/rpc/contract.ts';
import { choice, fields, path } from '../../../config/kinds.ts';
import { readField } from '../../../base/errors.ts';
import { defineCommand } from '../../../host/commands/command.ts';
import { flag, optional, required, toggle, uncheckedFields } from '../../../host/operations/inputs.ts';
import type { OperationRequest } from '../../../host/operations/operation-request.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { page } from '../../../host/operations/paging.ts';
import { unchanged } from '../../../host/operations/tenant-call.ts';
import { type BuiltInService, defineWire, idempotent, type Wire } from '../../../host/operations/wire.ts';
import type { DeviceEntry, DeviceInfo, DevicePage, DevicePutTrial, DeviceQuery, ExportedDevices } from '../api.ts';
import type { ProductModel } from '../api/product.ts';
import { withCallerScope, type Scoped, toFilter } from '../caller-scope.ts';
import { exportEntries, pageToExport } from '../export-entries.ts';
import { anyState, filter, labels, product, stateFlag } from '../operation-inputs.ts';
import { toClusterEntry } from '../tenant-calls.ts';

type Call<Input, Output> = Wire<MethodDefinition<'call', Input, Output>>;
type Put = Scoped<{ readonly device: string; readonly entry?: DeviceEntry }>;

/** The methods of the directory that import and export use. */
export interface TransferWires {
  readonly get: Call<Scoped<{ readonly device: string }>, DeviceInfo>;
  readonly list: Call<Scoped<DeviceQuery> | undefined, DevicePage>;
  readonly put: Call<Put, DevicePutTrial['result']>;
  readonly products: Call<void, readonly ProductModel[]>;
}

/** Defines the operations for import, its dry run, and export. */
// oxlint-disable-next-line typescript/explicit-module-boundary-types -- the contract follows from these types
export function createTransferOperations(service: BuiltInService<'scalebus.devices'>, wires: TransferWires) {
  // The dry run is a separate method, because a node that ignored an unknown flag of `put` would apply the change.
  const tryPut = defineWire(service, 'tryPut', call<Put, DevicePutTrial>(idempotent));
  const dryRunPutAsCaller = async (input: Put, { invoke, caller }: OperationRequest): Promise<DevicePutTrial> => {
    const parent = readField(input.entry, 'parent');
    if (caller.deviceScope !== undefined && typeof parent === 'string' && parent !== '') {
      // Rejects if the parent is outside the devices that the caller may use.
      await invoke(wires.get, withCallerScope({ device: parent }, caller));
    }
    return invoke(tryPut, withCallerScope(input, caller));
  };
  return [
    defineOperation({
      right: ['manage', 'devices'],
      summary: 'show what put would do with a device, and change nothing',
      input: fields({ device: required('product/id'), entry: optional('as for put', uncheckedFields<DeviceEntry>()) }),
      // Outside clients may also call this RPC method. A tenant's device names are translated to cluster-wide ones.
      wire: tryPut,
      tenants: { input: toClusterEntry, output: unchanged },
      http: 'POST /api/devices/try-put',
      // Audited, because the response reveals whether a secret is correct.
      audit: ['device'],
      recorded: { isFrequent: true },
      // The same handler serves the HTTP request and the RPC call of an outside client.
      handleHttp: dryRunPutAsCaller,
      relay: dryRunPutAsCaller,
      // For the manual: the CLI command that corresponds to this route, and how the route differs from it.
      commands: ['device import'],
      differs: 'one device in each request, as with `--dry-run`',
    }),
    defineCommand({
      usage: 'device import <file>',
      summary: 'add or change the devices of a CSV file, or of JSON lines',
      flags: importFlags,
      run: async (work, { file, dryRun, ...flags }) => {
        await work.require(service);
        const products = await work.call(wires.products, undefined);
        const importOptions = { ...flags, products };
        const { importDevices, dryRunImport } = await import('./import-devices.ts');
        if (dryRun) await dryRunImport(work, file, importOptions, (row) => work.call(tryPut, row));
        else await importDevices(work, file, importOptions, (row) => work.call(wires.put, row));
      },
    }),
    ...createExport(wires),
  ];
}

const importFlags = fields({
  product: flag('--product <NAME>', 'the product of rows that specify none'),
  delimiter: flag('--delimiter <TEXT>', 'cell delimiter; detected from the header by default'),
  sheet: flag('--sheet <NAME>', 'the sheet of a workbook that has several'),
  dryRun: flag('--dry-run', 'show what would be added, changed or refused, and change nothing', toggle),
});

function createExport({ list }: TransferWires) {
  return [
    defineOperation({
      right: ['view', 'devices'],
      summary: 'get device entries in the format that put accepts, without secrets',
      input: fields({
        ...filter,
        state: anyState,
        search: optional('a part of the name or of the display name'),
        ...page,
      }),
      // The handler only calls `list`, which already confines a tenant to its own devices.
      tenants: 'by-view',
      http: 'GET /api/devices/export',
      hasStrictQuery: true,
      handleHttp: async (input, { invoke, caller }): Promise<ExportedDevices> =>
        pageToExport(await invoke(list, toFilter(input, caller))),
      commands: ['device export'],
      differs: 'JSON in pages',
    }),
    defineCommand({
      usage: 'device export',
      summary: 'write the entries of devices for device import, without secrets',
      flags: fields({
        product,
        labels,
        parent: flag('--parent <DEVICE>', 'only devices behind this one'),
        state: stateFlag,
        search: flag('--search <TEXT>', 'only devices with this text in their name or display name'),
        format: flag(
          '--format <FORMAT>',
          'csv, unless --json or the name of --out says jsonl',
          choice(['csv', 'jsonl']),
        ),
        out: flag('--out <FILE>', 'write this file instead of the standard output', path()),
      }),
      run: async (work, { format, out, ...selection }) => {
        const { exportDevices } = await import('./export-devices.ts');
        await exportDevices(work, { format, out }, () => exportEntries((query) => work.call(list, query), selection));
      },
    }),
  ];
}
