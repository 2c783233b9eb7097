// Two people add items to a shared shopping cart at the same time, and no item is lost.
import { Client, jsonSetUnion, Value } from 'kindred-db-client';

const local = ['127.0.0.1:7400', '127.0.0.1:7401', '127.0.0.1:7402'];
const client = new Client(process.argv.length > 2 ? process.argv.slice(2) : local, {
  // Merge concurrent carts by taking their union.
  resolvers: { default: jsonSetUnion },
});

// The first write returns a context that covers the milk.
const { context } = await client.put('default', 'cart', Value.json(['milk']));

// Ann and Ben both write with that context, so neither has seen the other's item.
await client.put('default', 'cart', Value.json(['milk', 'eggs']), { context });
await client.put('default', 'cart', Value.json(['milk', 'bread']), { context });

const cart = await client.get('default', 'cart');
if (cart.state === 'conflict') {
  // A version can also be a deletion.
  const carts = cart.versions.map((version) => (version.kind === 'value' ? version.value.text() : 'deleted'));
  console.log('two carts:', carts);
}

// An update merges the siblings, then applies its change.
const { value } = await client.update('default', 'cart', (current) => {
  const items = current === undefined ? [] : JSON.parse(current.text());
  return Value.json([...items, 'tea']);
});
console.log('one cart:', value?.text());

client.close();
