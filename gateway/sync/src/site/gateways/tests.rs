//! Which differences between the sites' gateways are problems, which are warnings, and what stays unknown.

use super::*;

fn names(name: &str) -> BTreeSet<String> {
    [name.to_owned()].into()
}

fn plain() -> GatewayProfile {
    GatewayProfile { region: "us-east-1".to_owned(), background: true, ..GatewayProfile::default() }
}

fn site(profiles: &[GatewayProfile]) -> SiteGateways {
    SiteGateways::new(profiles.iter().cloned().map(Some).collect(), true)
}

fn has_only(texts: &[String], part: &str) -> bool {
    matches!(texts, [text] if text.contains(part))
}

#[test]
fn whatever_only_the_primary_offers_is_a_problem() {
    let oidc = [("https://idp.example".to_owned(), "sts".to_owned())].into();
    for (richer, part) in [
        (GatewayProfile { other_regions: names("eu-west-1"), ..plain() }, "region \"eu-west-1\""),
        (GatewayProfile { other_regions: names("*"), ..plain() }, "every region"),
        (GatewayProfile { s3_domains: names("s3.example"), ..plain() }, "s3-domains"),
        (GatewayProfile { website_domains: Some(BTreeSet::new()), ..plain() }, "website-listen"),
        (GatewayProfile { signature_v2: true, ..plain() }, "signature-v2"),
        (GatewayProfile { oidc, ..plain() }, "idp.example"),
        (GatewayProfile { ldap_user_bases: names("dc=example"), ..plain() }, "dc=example"),
    ] {
        let richer = site(&[richer]);
        let found = compare(&richer, &site(&[plain()]));
        assert!(has_only(&found.problems, part) && found.warnings.is_empty(), "{found:?}");

        let alike = GatewayComparison { is_complete: true, ..GatewayComparison::default() };
        assert_eq!(compare(&richer, &richer), alike, "{part}");
        assert_eq!(compare(&site(&[plain()]), &richer), alike, "{part}");
    }
}

#[test]
fn another_region_is_a_warning_if_the_standby_accepts_that_of_the_primary() {
    let west = GatewayProfile { region: "eu-west-1".to_owned(), ..plain() };
    for accepted in ["us-east-1", "*"] {
        let standby = site(&[GatewayProfile { other_regions: names(accepted), ..west.clone() }]);
        let found = compare(&site(&[plain()]), &standby);
        assert!(found.problems.is_empty() && has_only(&found.warnings, "eu-west-1"), "{found:?}");
    }

    assert!(has_only(&compare(&site(&[plain()]), &site(&[west])).problems, "us-east-1"));
}

#[test]
fn a_domain_of_its_own_and_a_mixture_of_gateways_are_warnings() {
    let under = |domain| GatewayProfile { s3_domains: names(domain), ..plain() };
    let primary = site(&[under("east.example")]);
    for (standby, part) in
        [(site(&[under("west.example")]), "own domain"), (site(&[under("east.example"), plain()]), "only some")]
    {
        let found = compare(&primary, &standby);
        assert!(found.problems.is_empty() && has_only(&found.warnings, part), "{found:?}");
    }
}

#[test]
fn one_gateway_must_run_background_work_unless_none_does_at_the_primary() {
    let idle = || GatewayProfile { background: false, ..plain() };
    assert!(has_only(&compare(&site(&[plain()]), &site(&[idle()])).problems, "background"));
    assert!(compare(&site(&[plain()]), &site(&[idle(), plain()])).problems.is_empty());

    let shared = compare(&site(&[idle()]), &site(&[idle()]));
    assert!(shared.problems.is_empty() && has_only(&shared.warnings, "either site"), "{shared:?}");
}

#[test]
fn what_an_older_release_cannot_report_is_unknown() {
    let primary = site(&[GatewayProfile { signature_v2: true, ..plain() }]);
    let mixed = vec![None, Some(GatewayProfile { background: false, ..plain() })];
    for reported in [vec![None], mixed] {
        let found = compare(&primary, &SiteGateways::new(reported, true));
        assert!(!found.is_complete && found.problems.is_empty(), "{found:?}");
        assert!(found.warnings[0].contains("the standby are unknown"), "{found:?}");
    }
}

#[test]
fn a_list_that_is_incomplete_proves_nothing_and_one_that_is_missing_is_a_problem() {
    let found = compare(&SiteGateways::new(vec![Some(plain())], false), &site(&[plain()]));
    assert!(!found.is_complete && found.problems.is_empty() && has_only(&found.warnings, "this site"), "{found:?}");

    let found = compare(&site(&[plain()]), &SiteGateways::new(Vec::new(), false));
    assert!(has_only(&found.problems, "the standby could not list"), "{found:?}");
}

#[test]
fn a_wider_search_of_the_directory_covers_a_narrower_one() {
    let searching = |base| site(&[GatewayProfile { ldap_user_bases: names(base), ..plain() }]);
    assert!(compare(&searching("ou=people,dc=corp"), &searching("dc=corp")).problems.is_empty());
    assert!(has_only(&compare(&searching("dc=corp"), &searching("ou=people,dc=corp")).problems, "ldap-user-base"));
}
