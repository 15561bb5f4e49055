import { fieldToSchema } from '../config/json-schema.ts';
import { fields } from '../config/kinds.ts';
import { packageVersion } from '../base/version.ts';
import { keyParameter, type ServicePaths } from './clients/service-paths.ts';
import type { Route } from './route.ts';
import { answerSchemas, namedSchemas } from './response-schemas.ts';
import { describePermissions } from '../host/operations/operation.ts';
import { isRecord } from '../config/field-errors.ts';

/** Describes the routes as an OpenAPI 3.1 document. */
export function describeRoutes(routes: readonly Route[], services: ServicePaths): unknown {
  const paths: Record<string, Record<string, unknown>> = { ...services.paths };
  for (const route of routes) {
    const methods = (paths[route.path] ??= {});
    methods[route.method.toLowerCase()] = describeRoute(route);
  }
  return {
    openapi: '3.1.0',
    info: { title: 'scalebus', version: packageVersion, description: 'The HTTP interface of a node.' },
    servers: [{ url: '..' }],
    security: [{ token: [] }, { password: [] }],
    paths,
    components: {
      schemas: { ...withNamedVariants({ ...namedSchemas, ...services.schemas }), Error: errorSchema },
      securitySchemes: { token: { type: 'http', scheme: 'bearer' }, password: { type: 'http', scheme: 'basic' } },
    },
  };
}

function describeRoute({ method, path, query, body, operation }: Route): unknown {
  // `right` is the required permission as `[action, area]`. `events` describes the server-sent events of a streaming
  // endpoint, and `differs` says how the endpoint differs from its CLI command.
  const { summary, right, events, differs } = operation;
  const names = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => name);
  const inPath = names.map((name) => ({ name, in: 'path', required: true, schema: { type: 'string' } }));
  const inQuery = Object.entries(query).map(([name, field]) => {
    const { description, ...schema } = fieldToSchema(field, { isFile: false });
    return { name, in: 'query', description, required: field.traits.required === true, schema };
  });
  const error = { description: 'What went wrong', content: jsonOf({ $ref: '#/components/schemas/Error' }) };
  const content = {
    [events === undefined ? 'application/json' : 'text/event-stream']: { schema: answerSchemas[path] },
  };
  const bodySchema = body === undefined ? {} : fieldToSchema(fields(body), { isFile: false });
  return {
    operationId:
      method.toLowerCase() +
      path.slice('/api'.length).replaceAll(/\W+(\w?)/g, (_all, letter: string) => letter.toUpperCase()),
    summary: summary.charAt(0).toUpperCase() + summary.slice(1) + (differs === undefined ? '' : ` (${differs})`),
    ...(right && { tags: [right[1]], description: `Needs the permission ${describePermissions(operation)}.` }),
    parameters: [...inPath, ...inQuery, ...(operation.takesKey === true ? [keyParameter] : [])],
    ...(method === 'POST' ? { requestBody: { content: jsonOf(bodySchema) } } : {}),
    responses: { 200: { description: events ?? 'Done', content }, default: error },
  };
}

/**
 * Moves the object variants of each named union into named schemas, because openapi-python-client drops an inline
 * variant that contains further objects.
 */
function withNamedVariants(schemas: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const named = { ...schemas };
  for (const [name, schema] of Object.entries(schemas)) {
    if (!isRecord(schema)) continue;
    const keyword = 'anyOf' in schema ? 'anyOf' : 'oneOf';
    const variants = schema[keyword];
    // The schema of a service may refer to a part of its own variants.
    if (!Array.isArray(variants) || JSON.stringify(schema).includes(`/${name}/${keyword}/`)) continue;
    const references = variants.map((variant: unknown, index) => {
      if (!isRecord(variant) || variant['type'] !== 'object') return variant;
      named[`${name}Type${index}`] = variant;
      return { $ref: `#/components/schemas/${name}Type${index}` };
    });
    named[name] = { ...schema, [keyword]: references };
  }
  return named;
}

function jsonOf(schema: unknown): unknown {
  return { 'application/json': { schema } };
}

const errorSchema = {
  type: 'object',
  properties: {
    error: {
      type: 'object',
      properties: {
        code: { type: 'string', description: 'One of the codes in docs/reference/errors.md' },
        message: { type: 'string' },
        details: {},
        ran: { type: 'boolean', description: 'Whether the work was begun, where that is known' },
        blame: { type: 'string', description: 'Is `server` if the request was not at fault, whatever the code says' },
      },
      required: ['code', 'message'],
    },
  },
  required: ['error'],
};
