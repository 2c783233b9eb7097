// Two people share a shopping cart. Both put something in at the same time, and nothing is lost.
import { Client, jsonSetUnion, Value } from 'kindred-db-client';

const local = ['127.0.0.1:7400', '127.0.0.1:7401', '127.0.0.1:7402'];
const client = new Client(process.argv.length > 2 ? process.argv.slice(2) : local, {
  // What becomes of carts that raced: their union.
  resolvers: { default: jsonSetUnion },
});

// The first write. Its context says: "I have seen the milk".
const { context } = await client.put('default', 'cart', Value.json(['milk']));

// Ann and Ben have both seen the milk, and not each other.
await client.put('default', 'cart', Value.json(['milk', 'eggs']), { context });
await client.put('default', 'cart', Value.json(['milk', 'bread']), { context });

const cart = await client.get('default', 'cart');
if (cart.state === 'conflict') {
  // A version can also be a deletion.
  const carts = cart.versions.map((version) => (version.kind === 'value' ? version.value.text() : 'deleted'));
  console.log('two carts:', carts);
}

// An update resolves what raced, then makes its change.
const { value } = await client.update('default', 'cart', (current) => {
  const items = current === undefined ? [] : JSON.parse(current.text());
  return Value.json([...items, 'tea']);
});
console.log('one cart:', value?.text());

client.close();
