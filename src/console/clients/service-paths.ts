import type { MethodDescription, MethodKind, ServiceDescription } from '../../cluster/rpc/api.ts';
import type { Caller } from '../../node/logins/caller.ts';
import type { NodeResponses } from '../../host/operations/call-nodes.ts';
import type { ConsoleNode } from '../console-node.ts';
import { addSchema, type ErrorSchema, type NodeSchemas, takeName } from '../../node/guests/node-schemas.ts';

/** A part of an OpenAPI document. */
export interface ServicePaths {
  readonly paths: Readonly<Record<string, Record<string, unknown>>>;
  readonly schemas: Readonly<Record<string, unknown>>;
}

/**
 * Builds the part of the console's OpenAPI document that describes the cluster's services: one `POST` path for each
 * method that the caller may call, in the newest version of its service. `answers` holds the JSON Schemas that the
 * nodes have sent for their methods.
 */
export function describeServices(
  node: ConsoleNode,
  { answers }: NodeResponses<NodeSchemas>,
  caller: Caller,
): ServicePaths {
  const services = newestOf(
    node.rpc
      .instances()
      .map(({ service }) => service)
      .filter(({ name }) => caller.allows('call', name)),
  );
  const methodSchemas = new Map(
    answers.flatMap(({ answer }) => answer.methods).map((one) => [`${one.service} ${one.version} ${one.method}`, one]),
  );
  const paths: Record<string, Record<string, unknown>> = {};
  const schemas: Record<string, unknown> = {};
  const usedNames = new Set<string>();
  for (const { name, version, methods } of services) {
    for (const [method, description] of Object.entries(methods).filter(([, { kind }]) => kind !== 'channel')) {
      const operationId = takeName(usedNames, `call ${name} ${method}`);
      const reportedSchemas = methodSchemas.get(`${name} ${version} ${method}`);
      // A `raw` method takes and returns bytes, which HTTP clients send as base64.
      const effectiveSchemas = description.raw ? { input: bytesSchema, output: bytesSchema } : reportedSchemas;
      const input = addSchema(schemas, `${operationId}Input`, effectiveSchemas?.input ?? unknownSchema);
      const output = addSchema(schemas, `${operationId}Output`, effectiveSchemas?.output ?? unknownSchema);
      const errors = (reportedSchemas?.errors ?? []).map((error) => ({
        code: error.code,
        status: error.status,
        description: error.description,
        data: addSchema(schemas, takeName(usedNames, `${operationId} ${error.code} data`), error.data),
      }));
      const head = { operationId, tags: [name], summary: `${method} of ${name} ${version}` };
      paths[`/api/services/${name}/${method}`] = {
        post: { ...head, ...describeMethod({ ...description, version }, input, output, errors) },
      };
    }
  }
  return { paths, schemas };
}

function newestOf(services: readonly ServiceDescription[]): Iterable<ServiceDescription> {
  const { compare } = new Intl.Collator('en', { numeric: true });
  const sorted = services.toSorted(
    (left, right) => compare(left.name, right.name) || compare(left.version, right.version),
  );
  return new Map(sorted.map((service) => [service.name, service])).values();
}

function describeMethod(
  { kind, idempotent, version }: MethodDescription & { readonly version: string },
  input: object,
  output: object,
  errors: readonly ErrorSchema[],
): object {
  const successResponse =
    kind === 'stream'
      ? {
          description: 'An event `item` for each item, and then `end` or `failed`',
          content: { 'text/event-stream': { schema: output } },
        }
      : { description: kind === 'one-way' ? 'It was sent' : 'The output', content: jsonOf(output) };
  return {
    description: idempotent ? 'It may be repeated.' : 'Repeat it only after an error with `ran: false`.',
    parameters: [
      {
        name: 'node',
        in: 'query',
        description: 'the node to call; any node by default',
        schema: { type: 'string' },
      },
      {
        name: 'timeoutMs',
        in: 'query',
        description: 'timeout in milliseconds',
        schema: { type: 'integer', minimum: 1 },
      },
      {
        name: 'version',
        in: 'query',
        description: 'the version of the contract that the input is written for; an older server is not called',
        schema: { type: 'string', default: version },
      },
      ...(kind === 'call' ? [keyParameter] : []),
    ],
    requestBody: { content: jsonOf(input) },
    responses: { 200: successResponse, ...describeFailures(kind, errors) },
  };
}

function describeFailures(kind: MethodKind, errors: readonly ErrorSchema[]): object {
  const entries = Object.entries(failures).map(([status, text]) => {
    const declaredErrors = errors.filter((error) => String(error.status) === status);
    if (declaredErrors.length === 0) return [status, { description: text, content: jsonOf(anyError) }];
    // The status 200 has already been sent when the handler of a stream fails.
    const where = kind === 'stream' ? ', in the event `failed`' : '';
    const description = `${text}. Declared errors${where}: ${declaredErrors.map(({ code }) => code).join(', ')}`;
    return [status, { description, content: jsonOf({ anyOf: [...declaredErrors.map(describeError), anyError] }) }];
  });
  return Object.fromEntries(entries);
}

function describeError({ code, description, data }: ErrorSchema): object {
  const details = { type: 'object', properties: { code: { const: code }, data }, required: ['code'] };
  const error = { type: 'object', properties: { details }, required: ['details'] };
  return { title: code, description, allOf: [anyError, { type: 'object', properties: { error } }] };
}

function jsonOf(schema: object): object {
  return { 'application/json': { schema } };
}

/** The header `Idempotency-Key` in OpenAPI. */
export const keyParameter: object = {
  name: 'Idempotency-Key',
  in: 'header',
  description: 'a retry with this key does not run again; for a service, the cluster needs a registry',
  schema: { type: 'string', minLength: 1, maxLength: 255 },
};

const bytesSchema = {
  type: 'object',
  properties: { base64: { type: 'string', contentEncoding: 'base64' } },
  required: ['base64'],
};
const unknownSchema = { description: 'No node with this service has sent its schema.' };

const anyError = { $ref: '#/components/schemas/Error' };

const failures = {
  400: 'The input is invalid',
  401: 'A login is needed',
  403: 'The user lacks the permission',
  404: 'There is no such method, or the handler found nothing',
  409: 'A conflict',
  429: 'The service is overloaded',
  502: 'The handler failed, or its node went away',
  503: 'The service is not available',
  504: 'The call timed out, and may have run',
  default: 'Another error',
};
