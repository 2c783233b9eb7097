/** Complete programs that print a key's value, one for each client library. */

/**
 * How a program reads the key: with `get`, or with the handle for its CRDT. Maps and the types without a handle take a scan, in
 * which a key is the first of those that start with it.
 */
export type Reading = 'get' | 'scan' | Handle;
type Handle = 'counter' | 'set' | 'flag' | 'register' | 'maximum' | 'minimum';

interface Language {
  binary(hex: string): string;
  /** `bucket` and `key` are literals of the language. */
  program(reading: Reading, bucket: string, key: string): string;
}

const escaped = (hex: string): string => `"${hex.replace(/../g, '\\x$&')}"`;

/** Returns the name of the method that reads a handle. Only sets and flags differ between the languages. */
function reader(handle: Handle, set: string, flag: string): string {
  return handle === 'set' ? set : handle === 'flag' ? flag : 'value';
}

function capitalized(name: string): string {
  return name.charAt(0).toUpperCase() + name.slice(1);
}

function typeScript(reading: Reading, bucket: string, key: string): string {
  if (reading === 'get') {
    return `const result = await client.get(${bucket}, ${key});
if (result.state === "conflict") {
  for (const sibling of result.versions) console.log(sibling.kind === "value" ? sibling.value.text() : "deleted");
} else console.log(result.state === "found" ? result.value.text() : "absent");`;
  }
  if (reading === 'register')
    return `console.log((await client.register(${bucket}, ${key}).value())?.text());`;
  if (reading !== 'scan')
    return `console.log(await client.${reading}(${bucket}, ${key}).${reader(reading, 'values', 'isEnabled')}());`;
  return `function withText(this: Record<string, unknown>, name: string, json: unknown): unknown {
  const field = this[name];
  return field instanceof Uint8Array ? new TextDecoder().decode(field) : json;
}
for await (const { state } of client.scanValues(${bucket}, { prefix: ${key}, limit: 1 })) {
  if (state.state === "merged") console.log(JSON.stringify(state.merged, withText, 2));
}`;
}

function python(reading: Reading, bucket: string, key: string): string {
  if (reading === 'get') return `print(client.get(${bucket}, ${key}))`;
  if (reading !== 'scan')
    return `print(client.${reading}(${bucket}, ${key}).${reader(reading, 'members', 'is_enabled')}())`;
  return `for key, state in client.scan_values(${bucket}, prefix=${key}, limit=1):
        print(key, state)`;
}

function go(reading: Reading, bucket: string, key: string): string {
  const check = 'if err != nil {\n\tlog.Fatal(err)\n}';
  if (reading === 'scan') {
    return `for entry, err := range client.ScanValues(${bucket}, kindred.WithPrefix(${key}), kindred.WithLimit(1)).All(ctx) {
\t${indented(check, '\t')}
\tif merged, ok := entry.State.(*kindred.Merged); ok {
\t\tfmt.Println(entry.Key, merged.Value)
\t}
}`;
  }
  if (reading === 'get') {
    return `result, err := client.Get(ctx, ${bucket}, ${key})
${check}
switch result := result.(type) {
case *kindred.Found:
\tfmt.Printf("%q\\n", result.Value.Data)
case *kindred.Conflict:
\tfor _, sibling := range result.Versions {
\t\tfmt.Printf("%q\\n", sibling.Value.Data)
\t}
default:
\tfmt.Println("absent")
}`;
  }
  const results = reading === 'maximum' || reading === 'minimum' ? 'value, _, err' : 'value, err';
  const method = capitalized(reader(reading, 'members', 'enabled'));
  return `${results} := client.${capitalized(reading)}(${bucket}, ${key}).${method}(ctx)
${check}
${reading === 'register' ? 'fmt.Printf("%q\\n", value)' : 'fmt.Println(value)'}`;
}

function java(reading: Reading, bucket: string, key: string): string {
  const declaration = `Key key = Key.of(${bucket}, ${key});`;
  if (reading === 'get') return `${declaration}\nSystem.out.println(client.get(key));`;
  if (reading !== 'scan') {
    const handle = `client.dataTypes(key, DataTypeOptions.DEFAULT).${reading}()`;
    return `${declaration}\nSystem.out.println(${handle}.${reader(reading, 'members', 'isEnabled')}());`;
  }
  return `${declaration}
KeyRange range = new KeyRange(key.bucket(), key.key(), Bytes.EMPTY, Bytes.EMPTY);
for (KeyState state : client.scan(range).withLimit(1).withValues()) {
  System.out.println(state);
}`;
}

function rust(reading: Reading, bucket: string, key: string): string {
  const call = (): string => {
    if (reading === 'get') return `get(${bucket}, ${key}).await?`;
    if (reading === 'scan')
      return `scan(${bucket}).prefix(${key}).limit(1).entries().next().await.transpose()?`;
    return `${reading}(${bucket}, ${key}).${reader(reading, 'members', 'is_enabled')}().await?`;
  };
  return `let result = client.${call()};`;
}

function indented(lines: string, indentation: string): string {
  return lines.replaceAll('\n', `\n${indentation}`);
}

export const languages: Readonly<Record<'TypeScript' | 'Python' | 'Go' | 'Java' | 'Rust', Language>> = {
  TypeScript: {
    binary: (hex) => `Buffer.from("${hex}", "hex")`,
    program: (...read) => `import { Client } from "kindred-db-client";

const client = Client.fromEnv();
${typeScript(...read)}
client.close();`,
  },
  Python: {
    binary: (hex) => `b${escaped(hex)}`,
    program: (...read) => `from kindred import Client

with Client.from_env() as client:
    ${python(...read)}`,
  },
  Go: {
    binary: escaped,
    program: (...read) => `package main

import (
\t"context"
\t"fmt"
\t"log"

\tkindred "github.com/kindred-db/kindred/clients/go"
)

func main() {
\tctx := context.Background()
\tclient, err := kindred.FromEnv()
\tif err != nil {
\t\tlog.Fatal(err)
\t}
\tdefer client.Close()
\t${indented(go(...read), '\t')}
}`,
  },
  Java: {
    binary: (hex) => `java.util.HexFormat.of().parseHex("${hex}")`,
    program: (...read) => `import io.kindred.client.*;

public class Main {
  public static void main(String[] args) {
    try (KindredClient client = KindredClient.fromEnv()) {
      ${indented(java(...read), '      ')}
    }
  }
}`,
  },
  Rust: {
    binary: (hex) => `b${escaped(hex)}`,
    program: (...read) => `#[tokio::main]
async fn main() -> Result<(), kindred_client::Error> {
    let client = kindred_client::Client::from_env().await?;
    ${rust(...read)}
    println!("{result:?}");
    Ok(())
}`,
  },
};
