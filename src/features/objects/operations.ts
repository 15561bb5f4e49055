import { call } from '../../cluster/rpc/contract.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { callEachNode } from '../../host/operations/call-nodes.ts';
import { data, fields } from '../../config/kinds.ts';
import { defineCommand, defineGroup, type GuestCommandRuntime } from '../../host/commands/command.ts';
import { optional, required } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import { objectToLines, rowToLine, type TypeRow } from './commands/object-lines.ts';
import type { ObjectAddress } from './node-objects.ts';
import type { ObjectInfo, TypeInfo } from './object-info.ts';

type ObjectCall = ObjectAddress & { readonly method: string; readonly input?: unknown };

const service = { name: 'scalebus.objects', version: '1.0.0' } as const;
const types = defineWire(service, 'types', call<void, readonly TypeInfo[]>(idempotent));
const info = defineWire(service, 'info', call<ObjectAddress, ObjectInfo>(idempotent));
const callObject = defineWire(service, 'call', call<ObjectCall, unknown>());
const address = { type: required('the type'), key: required('the key of the object') };

/**
 * The operations on keyed objects, for the command line and the HTTP API. `wire` is the RPC method of an operation,
 * `right` the permission that it needs, and `handleHttp` its HTTP handler. In a command, `work` is the CLI's connection
 * to the cluster.
 */
export const operations = [
  defineGroup('objects', 'inspect and call keyed objects'),
  defineOperation({
    summary: 'list the types of keyed objects on each node',
    wire: types,
    http: 'GET /api/objects',
    right: ['view', 'objects'],
    handleHttp: (_input, { node, options }) => callEachNode(node.rpc, types, undefined, options()),
    commands: ['objects ls'],
  }),
  defineCommand({
    usage: 'objects ls',
    summary: 'list the types, with their objects and slots on each node',
    run: async (runtime) => {
      const rows = await readRows(runtime);
      if (rows.length === 0) runtime.hint('no node defines a type of objects; see node.objects.define');
      for (const row of rows) runtime.print(row, rowToLine(row));
    },
  }),
  defineOperation({
    summary: 'show who owns one object, and what is stored',
    input: fields(address),
    wire: info,
    http: 'GET /api/objects/{type}',
    right: ['view', 'objects'],
    handleHttp: (input, { invoke }) => queryOwner((at) => invoke(info, input, at)),
    commands: ['objects info'],
  }),
  defineCommand({
    usage: 'objects info <type> [key]',
    summary: 'show a type, or who owns one object and why',
    run: async (runtime, { type, key }) => {
      const rows = await rowsOfType(runtime, type);
      if (key === undefined) return rows.forEach((row) => runtime.print(row, rowToLine(row)));
      const found = await queryOwner((at) => runtime.call(info, { type, key }, { node: rows[0].node, ...at }));
      return runtime.print({ type, key, ...found }, objectToLines(found));
    },
  }),
  defineOperation({
    summary: 'call a method of an object',
    input: fields({ ...address, method: required('the method'), input: optional('the input of the method', data()) }),
    wire: callObject,
    http: 'POST /api/objects/{type}/{method}',
    right: ['manage', 'objects'],
    audit: ['key'],
    recorded: { isFrequent: true },
    commands: ['objects call'],
  }),
  defineCommand({
    usage: 'objects call <type> <key> <method> [input]',
    summary: 'call a method of an object',
    run: async (runtime, { type, key, method, input }) => {
      const request = { type, key, method, input: runtime.toValue(input) };
      // Prefer the node to which the command is connected, if it uses keyed objects.
      const { name } = runtime.guest.host;
      const node = (await runtime.nodesOf(service)).includes(name) ? name : (await rowsOfType(runtime, type))[0].node;
      runtime.terminal.line(toJson((await runtime.call(callObject, request, { node })) ?? null));
    },
  }),
];

/** The service of every node that uses keyed objects. */
export const objectsContract = contractOf(service, operations);

/** Queries any node for the owner of an object, and then the owner, because only the owner knows what is stored. */
async function queryOwner(query: (at: { readonly node?: string }) => Promise<ObjectInfo>): Promise<ObjectInfo> {
  const response = await query({});
  return response.owner === undefined ? response : query({ node: response.owner });
}

/** Reads the types from all nodes. A node that does not respond is reported, and the others are still shown. */
async function readRows({ call: query, nodesOf, terminal }: GuestCommandRuntime): Promise<readonly TypeRow[]> {
  const responses = (await nodesOf(service)).map((node) =>
    query(types, undefined, { node }).then(
      (found) => found.map((one) => Object.assign({ node }, one)),
      (error: unknown) => {
        terminal.note(`node ${node} did not respond: ${errorText(error)}`);
        return [];
      },
    ),
  );
  return (await Promise.all(responses)).flat().toSorted((left, right) => left.type.localeCompare(right.type));
}

async function rowsOfType(runtime: GuestCommandRuntime, type: string): Promise<readonly [TypeRow, ...TypeRow[]]> {
  const [first, ...others] = (await readRows(runtime)).filter((row) => row.type === type);
  if (first !== undefined) return [first, ...others];
  throw new ClusterError('not-found', `no node defines the object type ${type}; see scalebus objects ls`);
}
