// HTML's button submits the form around it unless it has a type, and any part of the page may end up in a form.
// So all buttons come from here, and the build refuses the plain element in other files.

import type { ComponentProps } from "preact";

type Props = Omit<ComponentProps<"button">, "type">;

export const Button = (props: Props) => <button {...props} type="button" />;

export const SubmitButton = (props: Props) => <button class="primary" {...props} type="submit" />;
