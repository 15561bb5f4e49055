import type { Variables } from '../../../config/field.ts';
import { errorText } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { joinSteps, type Sliced } from '../../../base/time/slices.ts';
import { DocumentCursor } from '../../../config/document-cursor.ts';
import type { ProductModel, ThingModel } from '../api/product.ts';
import { productFields } from '../products/product-fields.ts';
import { readProvisioning } from '../provisioning/read-provisioning.ts';
import { readAliyunModel } from './aliyun-model.ts';
import { readDtdlModel } from './dtdl-model.ts';
import { readJetLinksModel } from './jetlinks-model.ts';
import { readNativeModel } from './native-model.ts';

const membersPerSlice = 100;

/**
 * Reads the parsed document of a product, which describes one kind of device. The document is in the native format, or
 * is a model of another platform (DTDL, Aliyun or JetLinks), which is recognized by its shape. The generator yields
 * regularly, so that the caller can spread the work over time slices.
 *
 * `defaultName` is used if the document has no name. `asWritten` is the same document with each scalar as it was
 * written (`007`, not 7). Secrets may refer to `variables`. Throws `invalid-options`.
 */
export function* readProductInSlices(
  document: unknown,
  defaultName: string,
  asWritten?: unknown,
  variables?: Variables,
): Sliced<ProductModel> {
  const root = new DocumentCursor(document, [], asWritten);
  // A document with a `kind` is in the native format. Any other may be the model of another platform.
  const foreign = root.atAnySpelling('kind').given === undefined ? yield* findForeignModel(root.items()) : undefined;
  if (foreign !== undefined) return { name: defaultName, ...foreign };
  root.atAnySpelling('kind').given?.oneOf(['product']);
  // Read the options that say how the product's devices are treated, such as `ifUnknown`. The listed fields are skipped
  // here, and read separately.
  const policy = root.fields(productFields, [
    'kind',
    'name',
    'product',
    'model',
    'properties',
    'events',
    'commands',
    'requests',
    'settings',
    'provisioning',
  ]);
  // `model` imports a model of another platform, whose members the native fields extend or override.
  const imported = yield* readModelField(root.atAnySpelling('model'));
  const native = yield* joinSteps(readNativeModel(root), membersPerSlice);
  const model: ProductModel = withoutUndefined({
    name: findName(root) ?? defaultName,
    ...policy,
    properties: merge(imported.properties, native.properties),
    events: merge(imported.events, native.events),
    commands: merge(imported.commands, native.commands),
    requests: native.requests,
    settings: native.settings,
  });
  // Called only to validate the field.
  readProvisioning(root.atAnySpelling('provisioning'), model, variables);
  return model;
}

function findName(root: DocumentCursor): string | undefined {
  const field = root.atAnySpelling('name').given ?? root.atAnySpelling('product').given;
  if (field?.text().includes('/') === true) throw field.expected('a name without /');
  return field?.name();
}

function merge<T extends object>(base: T | undefined, overrides: T | undefined): T | undefined {
  return base === undefined ? overrides : { ...base, ...overrides };
}

function* readModelField(field: DocumentCursor): Sliced<ThingModel> {
  if (field.value === undefined) return {};
  const parts: (readonly DocumentCursor[])[] = [];
  for (const item of field.items()) parts.push(parseIfJsonString(item).items());
  const model = yield* findForeignModel(parts.flat());
  if (model === undefined) throw field.error('give a thing model of JetLinks or Aliyun, or DTDL 2');
  return model;
}

function parseIfJsonString(field: DocumentCursor): DocumentCursor {
  if (typeof field.value !== 'string') return field;
  try {
    return new DocumentCursor(JSON.parse(field.value), ['model']);
  } catch (error) {
    throw field.error(`give JSON, as in !file model.json: ${errorText(error)}`);
  }
}

/**
 * Recognizes a model by its shape: DTDL has `@type` or `@id`, Aliyun names members by `identifier`, and JetLinks by
 * `id`. Only DTDL may consist of several files. Returns `undefined` for anything else.
 */
function* findForeignModel([first, ...others]: readonly DocumentCursor[]): Sliced<ThingModel | undefined> {
  if (first === undefined) return undefined;
  if ((first.at('@type').given ?? first.at('@id').given) !== undefined) {
    return yield* joinSteps(readDtdlModel(first, others), membersPerSlice);
  }
  if (others.length > 0) return undefined;
  // The export of a whole JetLinks product contains the model as a JSON string.
  const root = first.at('metadata').given === undefined ? first : parseIfJsonString(first.at('metadata'));
  const members = ['properties', 'events', 'functions', 'services']
    .map((name) => root.at(name))
    .filter(({ value }) => Array.isArray(value))
    .flatMap((list) => list.items());
  if (members.some((member) => member.at('identifier').given !== undefined)) {
    return yield* joinSteps(readAliyunModel(root), membersPerSlice);
  }
  // A newly created JetLinks or Aliyun product has only empty lists.
  if (members.length === 0 && ['functions', 'services'].some((name) => Array.isArray(root.at(name).value))) return {};
  if (members.every((member) => member.at('id').given === undefined)) return undefined;
  return yield* joinSteps(readJetLinksModel(root), membersPerSlice);
}
