const element = (id) => document.getElementById(id);
const productOf = (item) => item.split('/')[0];

async function call(method, path) {
  const response = await fetch(`/api/${path}`, { method });
  const body = await response.json();
  if (!response.ok) throw new Error(body.error);
  return body;
}

/** Sends a request, and then shows the cart and the purchases. After a failure, it offers to send the same request again. */
async function send(method, path) {
  try {
    const { soldOut = [] } = await call(method, path);
    const { cart, purchases } = await call('GET', 'me');
    const remove = (item) => button('Remove', () => send('DELETE', `cart/${item}`));
    element('cart').replaceChildren(...cart.map((item) => row(productOf(item), remove(item))));
    element('purchases').replaceChildren(...purchases.map((item) => row(productOf(item))));
    element('status').textContent =
      soldOut.length > 0 ? `Sold out: ${soldOut.map(productOf).join(', ')}` : '';
  } catch (error) {
    const retry = button('Try again', () => send(method, path));
    element('status').replaceChildren(`${error.message} `, retry);
  }
}

function row(text, ...buttons) {
  const item = document.createElement('li');
  item.append(`${text} `, ...buttons);
  return item;
}

function button(textContent, onclick) {
  return Object.assign(document.createElement('button'), { textContent, onclick });
}

// The first request creates the session, so it must finish before the shopper can add anything.
await send('GET', 'me');
element('checkout').onclick = () => send('POST', 'checkout');

const rows = new Map();
new EventSource('/feed').onmessage = ({ data }) => {
  const { product, left, sold } = JSON.parse(data);
  const add = button('Add to cart', () => send('PUT', `cart/${product}/${crypto.randomUUID()}`));
  rows.set(product, row(`${product}: ${left} left, ${sold} sold`, add));
  element('stock').replaceChildren(...rows.values());
};
