import { packageVersion } from '../core/version.js';
import type { ServicePaths } from './clients/service-paths.js';
import type { Route } from './route.js';
import type { Field } from './route-input.js';
import { answerSchemas, namedSchemas } from './answer-schemas.js';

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
    security: [{ password: [] }, {}],
    paths,
    components: {
      schemas: { ...namedSchemas, ...services.schemas, Error: errorSchema },
      securitySchemes: { password: { type: 'http', scheme: 'basic' } },
    },
  };
}

function describeRoute({ method, path, summary, area, events, query = {}, body }: Route): unknown {
  const names = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => name);
  const inPath = names.map((name) => ({ name, in: 'path', required: true, schema: { type: 'string' } }));
  const inQuery = Object.entries(query).map(([name, { kind, description, isRequired }]) => ({
    name,
    in: 'query',
    description,
    required: isRequired,
    schema: schemas[kind],
  }));
  const error = { description: 'What went wrong', content: jsonOf({ $ref: '#/components/schemas/Error' }) };
  const content = {
    [events === undefined ? 'application/json' : 'text/event-stream']: { schema: answerSchemas[path] },
  };
  return {
    operationId:
      method.toLowerCase() +
      path.slice('/api'.length).replaceAll(/\W+(\w?)/g, (_all, letter: string) => letter.toUpperCase()),
    summary,
    ...(area === 'own'
      ? {}
      : { tags: [area], description: `Needs the right \`${method === 'GET' ? 'view' : 'manage'}: [${area}]\`.` }),
    parameters: [...inPath, ...inQuery],
    ...(method === 'POST' ? { requestBody: { content: jsonOf(bodySchema(body)) } } : {}),
    responses: { 200: { description: events ?? 'Done', content }, default: error },
  };
}

const schemas: Readonly<Record<Field['kind'], object>> = {
  name: { type: 'string' },
  text: { type: 'string' },
  names: { type: 'array', items: { type: 'string' } },
  count: { type: 'integer', minimum: 0 },
  flag: { type: 'boolean' },
  value: {},
};

function bodySchema(body: Route['body']): unknown {
  if (body === undefined) return {};
  const fields = Object.entries(body);
  return {
    type: 'object',
    properties: Object.fromEntries(
      fields.map(([name, { kind, description }]) => [name, { ...schemas[kind], description }]),
    ),
    required: fields.filter(([, { isRequired }]) => isRequired).map(([name]) => name),
    additionalProperties: false,
  };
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
      },
      required: ['code', 'message'],
    },
  },
  required: ['error'],
};
