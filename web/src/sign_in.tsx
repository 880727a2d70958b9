// Asks for a token of `swarmctl ui token create`.

import { useState } from "preact/hooks";
import { post } from "./api";
import { SubmitButton } from "./button";
import { Advice } from "./parts";

export function SignIn({ reason, done }: { reason: string; done: () => void }) {
  const [token, setToken] = useState("");
  const [error, setError] = useState(reason);
  return (
    <main class="sign-in">
      <form
        onSubmit={(event) => {
          event.preventDefault();
          post("/sign-in", { token: token.trim() }).then(done, (failure: Error) => setError(failure.message));
        }}
      >
        <h1>Sign in</h1>
        <label>
          Token
          <input
            type="password"
            autocomplete="current-password"
            required
            autofocus
            value={token}
            onInput={(event) => setToken(event.currentTarget.value)}
          />
        </label>
        <p class="error" role="alert">
          <Advice text={error} />
        </p>
        <SubmitButton>Sign in</SubmitButton>
        <p class="hint">
          <code>swarm ui</code> opens this page without a token, and{" "}
          <code>swarm ui token create NAME</code> makes one.
        </p>
      </form>
    </main>
  );
}
