import type { ComponentChildren, VNode } from 'preact';
import { useId, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { get, post, useApi } from '../../data/api.ts';
import { numberToText, sumOf, toVisible } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Card, Notice } from '../../ui/basics.tsx';
import { Dialog, onSubmit, useWork } from '../../ui/forms.tsx';
import { formToDocument, readIds, readLabels, type RolloutForm } from './rollout-document.ts';

/** A rollout that is ready for the user's confirmation. */
interface Plan {
  readonly id: string;
  readonly name: string;
  /** The YAML document of the rollout. */
  readonly text: string;
  /** The confirmation message, which says which devices will be updated. */
  readonly question: string;
}

/**
 * The form that starts a rollout, which updates the firmware of many devices in stages called waves. The form is
 * converted to a YAML document. Review has a node check the document and asks for confirmation, and applying the
 * document starts the rollout.
 */
export function StartRollout({ session: { view, modules } }: { session: SessionInfo }): VNode {
  const hasDevices = modules.includes('devices');
  const files = useApi(view.includes('files') && modules.includes('files') ? address('files') : undefined, 0);
  const products = useApi(hasDevices ? address('products') : undefined, 0);
  const [plan, setPlan] = useState<Plan>();
  const { isBusy, error, start } = useWork();
  const review = (form: RolloutForm): void =>
    start(async () => {
      const file = files.data?.find(({ name }) => name === form['file']?.trim());
      if (files.data !== undefined && file === undefined) {
        throw new Error(`There is no file ${form['file']}. Upload it first.`);
      }
      setPlan(await makePlan({ ...form, sha256: file?.sha256 ?? '' }, hasDevices));
    });
  return (
    <>
      <a href={linkTo('rollouts')}>← All rollouts</a>
      <Card
        title="Start a rollout"
        note="Devices get the firmware in waves. The rollout halts by itself when too many of them fail."
      >
        <form class="stack" onSubmit={onSubmit(review)}>
          <Notice text={files.error ?? products.error} />
          <Inputs
            files={files.data?.map(({ name }) => name) ?? []}
            products={products.data?.map(({ name }) => name) ?? []}
          />
          <Notice text={error} />
          <div class="row end">
            <button class="primary" aria-disabled={isBusy}>
              Review
            </button>
          </div>
        </form>
        {plan !== undefined && (
          <Dialog label="Start" question={plan.question} run={() => apply(plan)} onClose={() => setPlan(undefined)}>
            <details>
              <summary>The document of this rollout</summary>
              <pre>{toVisible(plan.text, 20_000)}</pre>
            </details>
          </Dialog>
        )}
      </Card>
    </>
  );
}

async function makePlan(form: RolloutForm, mayCount: boolean): Promise<Plan> {
  const { name, text } = formToDocument(form);
  const [change] = await post('resources/diff', { text });
  // Applying the document would modify the existing rollout, and could restart it.
  if (change?.action !== 'created') throw new Error(`There is a rollout ${name} already. Give this one another name.`);
  const [product = '', ids] = [form['product']?.trim(), readIds(form)];
  const label = readLabels(form['labels']).map((pair) => pair.join('='));
  const counts = mayCount && ids.length === 0 ? await get(address('devices/count', { product, label })) : undefined;
  const countText =
    counts === undefined
      ? ''
      : ` Now ${numberToText(sumOf(Object.values(counts), (count) => count))} match, and ${numberToText(counts.online)} of them are online.`;
  const targetText = `${ids.length === 0 ? 'all' : numberToText(ids.length)} devices of ${product}${label.length === 0 ? '' : ` with ${label.join(', ')}`}`;
  const question = `The rollout ${name} brings version ${form['version']} to ${targetText}.${countText}`;
  return { id: change.id, name, text, question };
}

/**
 * Applies the document and opens the rollout's page. The empty text in `before` makes the request fail if somebody has
 * created a rollout of this name in the meantime.
 */
async function apply({ id, name, text }: Plan): Promise<void> {
  await post('resources/apply', { text, before: { [id]: '' } });
  location.hash = linkTo('rollouts', { name });
}

function Inputs({ files, products }: { files: readonly string[]; products: readonly string[] }): VNode {
  return (
    <>
      <Group title="Firmware">
        <Input
          name="file"
          label="File"
          about="A file of the cluster."
          offers={files}
          initial={parameter('file')}
          required
        />
        <Input name="version" label="Version" about="What a device reports after its update." required />
        <label class="field">
          Protocol
          <select name="protocol">
            {['json', 'jetlinks', 'thingsboard', 'tasmota', 'shelly'].map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </label>
        <Input name="property" label="Reported in" about="The property with the version; usually firmware." />
      </Group>
      <Group title="Devices">
        <Input
          name="product"
          label="Product"
          about="Its devices get the update."
          offers={products}
          initial={parameter('product')}
          required
        />
        <Input name="labels" label="Only with labels" about="Such as site=north, floor=2." />
        <Input name="devices" label="Only these ids" about="With commas between them." />
        <Input name="name" label="Name of the rollout" about="Product and version if it is empty." />
      </Group>
      <Group title="Speed">
        <Input name="waves" label="Waves" about="The devices by the end of each wave." initial="1%, 10%, all" />
        <Input name="wavePause" label="Pause between waves" about="Such as 30m or 1d." initial="0s" />
        <Input name="atOnce" label="Devices at one time" about="From 1 to 1000." initial="100" type="number" />
        <Input name="failedMax" label="Halt above" about="The share of a wave that may fail." initial="5%" />
        <Input name="timeout" label="Time for one device" about="After it the device has failed." initial="30m" />
        <Input name="hours" label="Only in these hours" about="Such as 22:00-04:30." />
        <Input
          name="timeZone"
          label="Time zone"
          about="That of the hours."
          initial={Intl.DateTimeFormat().resolvedOptions().timeZone}
        />
      </Group>
    </>
  );
}

function Group({ title, children }: { title: string; children: ComponentChildren }): VNode {
  return (
    <fieldset class="rollout-fields">
      <legend>{title}</legend>
      {children}
    </fieldset>
  );
}

interface InputProps {
  readonly name: string;
  readonly label: string;
  readonly about: string;
  readonly initial?: string;
  readonly offers?: readonly string[];
  readonly required?: boolean;
  readonly type?: 'number';
}

function Input({ label, about, initial = '', offers = [], type, ...rest }: InputProps): VNode {
  const id = useId();
  const [value, setValue] = useState(initial);
  const typeAttributes = type === undefined ? { list: offers.length === 0 ? undefined : `${id}-offers` } : { type };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        {...rest}
        {...typeAttributes}
        id={id}
        value={value}
        aria-describedby={`${id}-about`}
        autocomplete="off"
        spellcheck={false}
        onInput={({ currentTarget }) => setValue(currentTarget.value)}
      />
      <small id={`${id}-about`} class="muted">
        {rest.required === true && 'Required. '}
        {about}
      </small>
      <datalist id={`${id}-offers`}>
        {offers.map((one) => (
          <option key={one} value={one} />
        ))}
      </datalist>
    </div>
  );
}
