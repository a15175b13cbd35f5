// An entry of a <ul class="items">: icon, name, a note at the right, and a text below.
import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { Tone } from "../lib/tone";

interface ItemProps {
  icon: LucideIcon;
  tone: Tone;
  name: ComponentChildren;
  aside: ComponentChildren;
  children: ComponentChildren;
}

export function Item({ icon: Icon, tone, name, aside, children }: ItemProps) {
  return (
    <li>
      <span class={`item-icon tone-${tone}`}>
        <Icon size={16} aria-hidden />
      </span>
      <span class="item-name">{name}</span>
      <span class="item-aside">{aside}</span>
      <p>{children}</p>
    </li>
  );
}
