use super::*;
use rand::prelude::*;

fn decoded(text: &str, database: Option<&str>) -> (Vec<String>, String) {
    let options = Options { precision: Precision::Micros(1), now: 99, database: database.map(str::to_owned) };
    let Decoded { batch, rejected, .. } = decode(text.as_bytes(), &options).unwrap();
    (
        batch.iter().map(|sample| format!("{}{} {} {}", sample.name, sample.labels, sample.value, sample.time)).collect(),
        rejected.to_string(),
    )
}

#[test]
fn fields_of_every_numeric_type_become_samples() {
    let (samples, reasons) = decoded("# it=\"s\n\n  m a=-1.5e1,b=-2i,c=3u,d=T,e=false  -5 \r\nm,z=1,y=2 a=0", None);
    assert_eq!(samples, ["m_a{} -15 -5", "m_b{} -2 -5", "m_c{} 3 -5", "m_d{} 1 -5", "m_e{} 0 -5", r#"m_a{"y":"2","z":"1"} 0 99"#]);
    assert_eq!(reasons, "");
}

#[test]
fn a_tag_wins_over_the_database() {
    assert_eq!(decoded("m a=1\nm,db=C:\\x a=1", Some("d")).0, [r#"m_a{"db":"d"} 1 99"#, r#"m_a{"db":"C:\\x"} 1 99"#]);
}

#[test]
fn the_text_of_a_string_field_is_not_parsed() {
    let (samples, reasons) = decoded("m s=\"x\\\", y=1\nm z=1\n\\\\\",a=1 5\nbad\n", None);
    assert_eq!(samples, ["m_a{} 1 5"]);
    assert!(reasons.starts_with("line 1, field \"s\": a string") && reasons.contains("line 4: \"bad\""), "{reasons}");
}

#[test]
fn an_invalid_line_does_not_affect_its_neighbors() {
    let keys = ["m", ",t=1 a=1", "m,t a=1", "m,=1 a=1", "m,t=1,t=2 a=1", "m,__name__=x a=1", "m 5", "m =1", "m b,a=1", "m x a=1", "m\\"];
    let values = ["", "1,", "1,b=x", "NaN", "1e999", "1.5i", "-1u", "\"open", "1 1.5", "1 1 1", "1 999999999999999999"];
    for line in keys.map(str::to_owned).into_iter().chain(values.map(|value| format!("m a={value}"))) {
        let (samples, reasons) = decoded(&format!("x a=1\n{line}\ny a=2,s=\"text\""), None);
        assert_eq!(samples, ["x_a{} 1 99", "y_a{} 2 99"], "{line}");
        assert!(reasons.starts_with("line 2"), "{line}: {reasons}");
    }
}

#[test]
fn precisions_agree() {
    let seconds = 1_700_002_800;
    for (name, per_second) in [("s", 1), ("ms", 1000), ("us", 1_000_000), ("ns", 1_000_000_000)] {
        for name in [name, "auto"] {
            assert_eq!(Precision::parse(name).unwrap().to_micros(seconds * per_second), seconds * 1_000_000);
        }
    }
    assert_eq!(Precision::Nanos.to_micros(-1), -1);
}

#[test]
fn escaped_text_round_trips_and_unescaped_text_does_not_panic() {
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..3000 {
        let mut word = || (0..rng.random_range(1..6)).map(|_| *['1', 'é', ' ', ',', '=', '\\', '"'].choose(&mut rng).unwrap()).collect();
        let words: [String; 4] = std::array::from_fn(|_| word());
        let escape = |word: &String| ["\\", " ", ",", "="].iter().fold(word.clone(), |word, c| word.replace(c, &format!("\\{c}")));
        let [measurement, tag, value, field] = words.each_ref().map(escape);
        let expected = format!("{}_{}{} 1 2", words[0], words[3], series_model::labels::to_json([(&words[1], &words[2])]));
        assert_eq!(decoded(&format!("{measurement},{tag}={value} {field}=1 2\n").repeat(2), None), (vec![expected; 2], String::new()));
        decoded(&format!("m a={}", words.join("\n")), None);
    }
}
