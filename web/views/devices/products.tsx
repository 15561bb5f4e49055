import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { address } from '../../data/addresses.ts';
import { get, messageOf, useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Card, Link, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { Product } from './product.tsx';

const rowsMax = 20;

/**
 * The Products page of the console: the list of products, or the product that the URL names. A product is a kind of
 * device, such as `boiler`, with a model that declares its properties, commands and events.
 */
export function Products({ session }: ViewProps): VNode {
  const name = parameter('product');
  const mayAdd = session.manage.includes('resources') && session.modules.includes('resources');
  return (
    <Show of={useApi(address('products'), 5000)}>
      {(products) => {
        if (name === '') return <List products={products} mayAdd={mayAdd} />;
        const product = products.find((one) => one.name === name);
        return (
          <>
            <a href={linkTo('products')}>← All products</a>
            {product === undefined ? (
              <Notice tone="warn" text={`There is no product ${name}.`} />
            ) : (
              <Product key={name} product={product} products={products} session={session} />
            )}
          </>
        );
      }}
    </Show>
  );
}

function List({ products, mayAdd }: { products: readonly ProductModel[]; mayAdd: boolean }): VNode {
  const start = products.findIndex(({ name }) => name === parameter('after')) + 1;
  const rows = products.slice(start, start + rowsMax);
  const { counts, error } = useCounts(rows.map(({ name }) => name));
  const add = mayAdd ? { label: 'Add a product', href: linkTo('resources', { new: 'product' }) } : undefined;
  if (products.length === 0) {
    return (
      <NextStep
        text="There is no product yet. A product says what its devices report, with titles and units, and which commands they take."
        action={add}
      />
    );
  }
  const tools = add && (
    <a class="button primary" href={add.href}>
      {add.label}
    </a>
  );
  return (
    <Card title="Products" tools={tools}>
      <Notice text={error} />
      <Table
        name="Products"
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          ['Product', ({ name }) => <Link of={name} href={linkTo('products', { product: name })} />],
          ['Title', ({ title }) => title, 'wide'],
          ['Devices', ({ name }) => counts.get(name)?.all ?? (error === '' ? 'counting…' : ''), 'right'],
          ['Online', ({ name }) => counts.get(name)?.online, 'right'],
          ['Properties', ({ properties = {} }) => Object.keys(properties).length, 'right'],
          ['Commands', ({ commands = {} }) => Object.keys(commands).length, 'right'],
          ['Events', ({ events = {} }) => Object.keys(events).length, 'right'],
        ]}
      />
      <Pages next={start + rowsMax < products.length ? rows.at(-1)?.name : undefined} />
    </Card>
  );
}

type Counts = ReadonlyMap<string, { readonly all: number; readonly online: number }>;

/**
 * Loads the device counts of the products. Each count scans all devices, so they are fetched one at a time and not
 * polled.
 */
function useCounts(names: readonly string[]): { readonly counts: Counts; readonly error: string } {
  const [counts, setCounts] = useState<Counts>(new Map());
  const [error, setError] = useState('');
  useEffect(() => {
    const abort = new AbortController();
    const read = async (): Promise<void> => {
      setError('');
      for (const product of names) {
        if (abort.signal.aborted) return;
        const { online, offline, silent, unknown } = await get(address('devices/count', { product }));
        setCounts((previousCounts) =>
          new Map(previousCounts).set(product, { all: online + offline + silent + unknown, online }),
        );
      }
    };
    read().catch((cause: unknown) => setError(`The devices were not counted: ${messageOf(cause)}`));
    return () => abort.abort();
  }, [JSON.stringify(names)]);
  return { counts, error };
}
