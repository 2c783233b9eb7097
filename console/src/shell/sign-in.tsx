import { useMutation } from '@tanstack/react-query';
import { type ReactElement, useState } from 'react';
import { hasPhrase } from '../../../src/core/released-messages.ts';
import { access } from '../api/clients.ts';
import { failureOf, sentence } from '../api/failure.ts';
import { timeoutMs } from '../api/queries.ts';
import { program } from '../api/root.ts';
import { storedToken, storeToken } from '../api/token.ts';
import { Button } from '../ui/button.tsx';
import { Field } from '../ui/field.tsx';
import { Notice } from '../ui/states.tsx';
import { Brand } from './brand.tsx';

interface SignInProps {
  /** Why the cluster doesn't accept the current credentials. */
  readonly problem?: string;
  onCancel?(): void;
}

export function SignIn({ problem, onCancel }: SignInProps): ReactElement {
  const [token, setToken] = useState('');
  const attempt = useMutation({ mutationFn: signIn });
  const storedTokenProblem = storedToken() === undefined ? undefined : problem;
  const error = attempt.isError ? failureOf(attempt.error).message : storedTokenProblem;
  return (
    <main className="sign-in">
      <title>Sign in · Kindred</title>
      <form
        className="card stack"
        onSubmit={(event) => {
          event.preventDefault();
          attempt.mutate(token.trim());
        }}
      >
        <Brand />
        <h1>Sign in</h1>
        <Field
          label="Access token"
          hint={
            <>
              To create a token, run <code>{program} token create NAME</code>. The console keeps the token
              until you close this tab.
            </>
          }
        >
          <input
            type="password"
            autoComplete="off"
            required
            // biome-ignore lint/a11y/noAutofocus: this is the only field on the page
            autoFocus
            onChange={(event) => setToken(event.target.value)}
          />
        </Field>
        {error !== undefined && <Notice tone="danger">{sentence(error)}</Notice>}
        <Button type="submit" variant="primary" disabled={attempt.isPending}>
          Sign in
        </Button>
        {onCancel !== undefined && <Button onClick={onCancel}>Cancel</Button>}
      </form>
    </main>
  );
}

async function signIn(token: string): Promise<void> {
  if (!/^[\x21-\x7e]+$/.test(token)) throw new Error('a token has no spaces or special characters');
  const headers = { authorization: `Bearer ${token}` };
  const { problem } = await access.whoAmI({}, { headers, timeoutMs });
  // The node describes a malformed token in terms of the header, which the user never sees.
  if (hasPhrase(problem, 'malformed-token')) throw new Error('this is not a valid access token');
  if (problem !== '') throw new Error(problem);
  storeToken(token);
}
