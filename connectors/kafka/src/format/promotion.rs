//! Promotion between `string` and `bytes`, which have the same encoding in Avro and Protobuf. A document has bytes as Base64, so a field
//! whose column has the other type is rewritten.

use super::logical::{self, Written, close, write_name};
use base64::Engine;
use common::value::ValueType;
use common::value::text::{BASE64, write_string};
use connector_api::document::Object;

/// A path, and the type of its column: `String` or `Bytes`.
pub(super) type Promotion = (Vec<String>, ValueType);

/// Rewrites the field at a path, which has the other type.
pub(super) fn promote(json: &str, (path, ty): &Promotion) -> Result<String, &'static str> {
    let mut out = String::with_capacity(json.len());
    write(json, path, *ty, &mut out).map(|()| out)
}

fn write(json: &str, path: &[String], ty: ValueType, out: &mut String) -> Written {
    match (path.split_first(), Object::parse(json)) {
        (Some((first, rest)), Some(object)) => {
            out.push('{');
            for (name, value) in object.members() {
                write_name(name, out);
                if name == first {
                    write(value.get(), rest, ty, out)?;
                } else {
                    out.push_str(value.get());
                }
                out.push(',');
            }
            close('}', out);
        }
        (None, _) if let Ok(text) = serde_json::from_str::<String>(json) => write_as(ty, &text, out)?,
        _ => out.push_str(json),
    }
    Ok(())
}

fn write_as(ty: ValueType, text: &str, out: &mut String) -> Written {
    if ty == ValueType::Bytes {
        return logical::write_bytes(None, text.as_bytes(), out);
    }
    let decoded = BASE64.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    write_string(&decoded.ok_or("the bytes of a string column are not UTF-8: declare the column as bytes")?, out);
    Ok(())
}
