/** The examples that `--help` and the command-line reference show, by command. */
export const examples: Readonly<Record<string, readonly string[]>> = {
  dev: ['kindred dev', 'kindred dev --nodes 5 --ephemeral'],
  server: [
    'kindred server --config kindred.yaml --node n1',
    'kindred server --config kindred.yaml --member n4@10.0.0.4 --join 10.0.0.1:7500',
    'kindred server --config kindred.yaml --node n1 --salvage-into /mnt/new/kindred',
  ],
  put: [
    'kindred put greeting hello',
    'kindred put session-42 ann --ttl 30m',
    'kindred put logo --file logo.png',
  ],
  get: ['kindred get greeting', 'kindred get logo > logo.png'],
  delete: ['kindred delete greeting', 'kindred delete --prefix session- --dry-run'],
  scan: ['kindred scan --prefix session- --values', 'kindred scan --prefix log/ --reverse --limit 10'],
  ls: ['kindred ls prod/', "kindred ls '' --bucket config"],
  count: ['kindred count --prefix session-'],
  watch: ['kindred watch --prefix session- --include-current'],
  update: ['kindred update visits --count 1', 'kindred update tags --add red --add blue'],
  touch: ['kindred touch session-42 --ttl 1h'],
  resolve: ['kindred resolve cart --merge'],
  history: ['kindred history flags/checkout --bucket config --diff'],
  revert: [
    'kindred revert flags/checkout --bucket config',
    'kindred revert --prefix flags/ --bucket config --to 10m --deletions-only --dry-run',
  ],
  transact: [
    `echo '{"checks": [{"key": "ann", "atLeast": 30}], "writes": [{"key": "ann", "add": -30}, {"key": "ben", "add": 30}]}' | kindred transact --bucket bank`,
    `echo '{"get": ["ann", "ben"]}' | kindred transact --bucket bank`,
  ],
  lock: ['kindred lock reports -- make-reports --all'],
  import: [
    'kindred import users.csv --dry-run',
    'kindred import users.csv --key-field email --bucket users',
    "kindred import orders.jsonl --key-template 'order:{id}' --value-field total",
    "etcdctl get '' --prefix -w json | kindred import",
  ],
  export: ['kindred export users --format csv --output users.csv'],
  backup: ['kindred backup backups/monday', 'kindred backup --repo s3://acme/shop --every 1h --keep 14d'],
  restore: ['kindred restore backups/monday', 'kindred restore --repo s3://acme/shop'],
  rewind: ['kindred rewind backups/monday --bucket users --dry-run'],
  status: ['kindred status --endpoint 10.0.0.1:7400'],
  'bucket create': [
    'kindred bucket create sessions --set ttl_ms=1800000',
    'kindred bucket create bank --set conflict_policy=linearizable',
  ],
  'cluster plan': ['kindred cluster plan --add n4', 'kindred cluster plan --replace n2=n4'],
};
