/** Returns the entry in a configuration file for a member such as n3, whose ports on 127.0.0.1 end in its number. */
export function localMember(id: string): { readonly id: string; readonly [setting: string]: unknown } {
  const number = Number(id.slice(1));
  return {
    id,
    host: '127.0.0.1',
    client_port: 7400 + number,
    peer_port: 7500 + number,
    http_port: 7600 + number,
  };
}
