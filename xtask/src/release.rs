//! Builds the release packages, which all contain the same static binary.

use crate::tools;
use anyhow::{Context, Result, ensure};
use std::path::{self, Path};
use xshell::{Shell, cmd};

const LICENSES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// Writes all packages and their checksums to `directory`.
pub fn all(sh: &Shell, directory: &Path, prebuilt: Option<&Path>) -> Result<()> {
    for tool in ["dpkg-deb", "python3", "npm"] {
        ensure!(tools::exists(tool), "{tool} is missing; install it");
    }
    ensure!(
        tools::exists("buildah") || tools::exists("docker"),
        "install buildah or Docker"
    );
    let out = &sh.create_dir(directory)?;
    ensure!(
        sh.read_dir(out)?.is_empty(),
        "{} is not empty; remove it, or specify another directory",
        out.display()
    );

    let temporary = sh.create_temp_dir()?;
    let work = temporary.path();
    let binary = &work.join("build/out/keepright");
    match prebuilt {
        Some(prebuilt) => cmd!(sh, "install -D -m 755 {prebuilt} {binary}").run()?,
        None => cmd!(sh, "deploy/static.sh {work}/build/out").run()?,
    }
    cmd!(sh, "chmod 755 {binary}").run()?;
    let libraries = cmd!(sh, "ldd {binary}")
        .ignore_status()
        .ignore_stderr()
        .read()?;
    ensure!(
        !libraries.contains("=>"),
        "the binary needs shared libraries, which the image lacks; build it with deploy/static.sh"
    );
    let banner = cmd!(sh, "{binary} --version").read()?;
    let version = banner
        .split_whitespace()
        .nth(1)
        .context("the binary has reported no version")?;

    let architecture = std::env::consts::ARCH;
    sh.copy_file(
        binary,
        out.join(format!("keepright-{version}-linux-{architecture}")),
    )?;
    debian(sh, out, &work.join("deb"), binary, version)?;
    wheel(sh, out, Some(binary), &[])?;
    npm(sh, out, &work.join("npm"), binary, version)?;
    image(sh, out, work, version)?;

    let _directory = sh.push_dir(out);
    let files = sh.read_dir(out)?;
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = cmd!(sh, "sha256sum {names...}").read()?;
    println!("{sums}");
    Ok(sh.write_file("SHA256SUMS", sums + "\n")?)
}

/// Builds the Python wheel. Without a `prebuilt` program, maturin compiles a release build.
pub fn wheel(sh: &Shell, out: &Path, prebuilt: Option<&Path>, options: &[String]) -> Result<()> {
    let bin = tools::install(sh, "python", "maturin")?;
    let out = sh.create_dir(out)?;
    let work = sh.create_temp_dir()?;
    let mut maturin = cmd!(sh, "{bin}/maturin build --release --out {out} {options...}");
    if let Some(prebuilt) = prebuilt {
        // maturin may link or move the file that Cargo reports, so it gets a copy.
        let copy = work.path().join("keepright");
        sh.copy_file(prebuilt, &copy)?;
        maturin = maturin
            .env("PREBUILT", copy)
            .env("CARGO", path::absolute("deploy/python/prebuilt_cargo.py")?);
    }
    let _directory = sh.push_dir("deploy/python");
    Ok(maturin.run()?)
}

fn debian(sh: &Shell, out: &Path, top: &Path, binary: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -D -m 755 -t {top}/usr/bin {binary}").run()?;
    for (mode, source, destination) in [
        ("644", "deploy/debian/zoo.cfg", "etc/keepright/zoo.cfg"),
        (
            "644",
            "deploy/systemd/keepright.service",
            "lib/systemd/system/keepright.service",
        ),
        (
            "644",
            "deploy/systemd/keepright.sysusers",
            "usr/lib/sysusers.d/keepright.conf",
        ),
        ("644", "README.md", "usr/share/doc/keepright/README.md"),
        ("644", "deploy/debian/conffiles", "DEBIAN/conffiles"),
        ("755", "deploy/debian/postinst", "DEBIAN/postinst"),
        ("755", "deploy/debian/prerm", "DEBIAN/prerm"),
    ] {
        cmd!(sh, "install -D -m {mode} {source} {top}/{destination}").run()?;
    }
    let copyright = cmd!(sh, "cat {LICENSES...}").output()?.stdout;
    sh.write_file(top.join("usr/share/doc/keepright/copyright"), copyright)?;
    cmd!(sh, "{binary} man {top}/usr/share/man/man1")
        .ignore_stdout()
        .run()?;
    cmd!(sh, "gzip -9nr {top}/usr/share/man/man1").run()?;
    let control = sh.read_file("deploy/debian/control")?;
    let architecture = cmd!(sh, "dpkg --print-architecture").read()?;
    sh.write_file(
        top.join("DEBIAN/control"),
        format!("{control}Version: {version}-1\nArchitecture: {architecture}\n"),
    )?;
    // The permissions must not depend on the user's umask.
    cmd!(sh, "chmod -R u=rwX,go=rX {top}").run()?;
    Ok(cmd!(
        sh,
        "dpkg-deb --root-owner-group -Zgzip -z6 --build {top} {out}"
    )
    .run()?)
}

fn npm(sh: &Shell, out: &Path, top: &Path, binary: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -D -m 755 -t {top}/bin {binary}").run()?;
    cmd!(
        sh,
        "install -m 644 -t {top} deploy/npm/package.json {LICENSES...}"
    )
    .run()?;
    let _directory = sh.push_dir(top);
    let architecture = cmd!(sh, "node --print process.arch").read()?;
    cmd!(sh, "npm pkg set version={version} cpu[0]={architecture}").run()?;
    Ok(cmd!(sh, "npm pack --silent --pack-destination {out}").run()?)
}

/// Builds the image from `work/build`, which replaces the Dockerfile's stage of that name. The
/// archive has Docker's format, because the OCI format cannot store a health check.
fn image(sh: &Shell, out: &Path, work: &Path, version: &str) -> Result<()> {
    cmd!(sh, "install -d -m 755 {work}/build/empty").run()?;
    // Older builders also run the replaced stage, so they get only the last one.
    let stages = sh.read_file("deploy/Dockerfile")?;
    let last = stages
        .find("\nFROM scratch")
        .context("the Dockerfile has no stage FROM scratch")?;
    sh.write_file(work.join("context/Dockerfile"), &stages[last..])?;

    let tag = format!("keepright:{version}");
    let archive = out.join(format!("keepright-{version}-image.tar"));
    let context = format!("--build-context=build={}/build", work.display());
    let build = ["build", "--quiet", &context, "--tag", &tag];
    if tools::exists("buildah") {
        let _isolation = sh.push_env("BUILDAH_ISOLATION", "chroot");
        // With a temporary store, no image remains on this machine.
        let store = &[
            "--storage-driver=vfs".to_owned(),
            format!("--root={}/images", work.display()),
            format!("--runroot={}/run", work.display()),
        ];
        cmd!(
            sh,
            "buildah {store...} {build...} --format docker {work}/context"
        )
        .run()?;
        cmd!(
            sh,
            "buildah {store...} push --quiet {tag} docker-archive:{archive}:{tag}"
        )
        .run()?;
    } else {
        cmd!(sh, "docker {build...} {work}/context").run()?;
        cmd!(sh, "docker save --output {archive} {tag}").run()?;
    }
    Ok(())
}
