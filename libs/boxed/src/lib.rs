//! The attribute [`macro@boxed`].
//!
//! The body of an `async fn` is compiled in every crate that awaits it, with all generic code that it calls. Behind a box, it is
//! compiled once. `async-recursion` and `async-trait` box too, but add lifetime bounds, for which the compiler repeats its proofs of `Send`.

use proc_macro::TokenStream;
use quote::ToTokens;
use syn::visit_mut::{self, VisitMut};
use syn::{FnArg, ItemFn, Lifetime, ParenthesizedGenericArguments, Receiver, ReceiverKind, ReturnType, TypeReference};
use syn::{parse_macro_input, parse_quote};

/// Makes an `async fn` without type parameters return a boxed future that is `Send`. A call allocates once.
///
/// All borrowed arguments get the lifetime `'a`, which the function may declare itself.
#[proc_macro_attribute]
pub fn boxed(_options: TokenStream, function: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(function as ItemFn);
    let (signature, body) = (&mut function.sig, &function.block);
    if signature.asyncness.take().is_none() || signature.generics.type_params().next().is_some() {
        let refusal = syn::Error::new_spanned(&signature.ident, "#[boxed] needs an async function without type parameters");
        return refusal.into_compile_error().into();
    }
    OneLifetime.visit_signature_mut(signature);
    if signature.generics.params.is_empty() {
        signature.generics.params.push(parse_quote!('a));
    }
    if let Some(FnArg::Receiver(Receiver { kind: ReceiverKind::Value, .. })) = signature.inputs.first() {
        signature.generics.make_where_clause().predicates.push(parse_quote!(Self: 'a));
    }
    let output = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => output.clone(),
    };
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'a>>);
    function.block = parse_quote!({ Box::pin(async move #body) });
    function.into_token_stream().into()
}

/// Names each elided lifetime `'a`.
struct OneLifetime;

impl VisitMut for OneLifetime {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('a);
        }
    }

    fn visit_receiver_kind_mut(&mut self, kind: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime @ None, _) = kind {
            *lifetime = parse_quote!('a);
        }
        visit_mut::visit_receiver_kind_mut(self, kind);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('a));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    /// The arguments of a closure have lifetimes of their own.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {}
}
